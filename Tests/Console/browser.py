"""A Chromium tab that shows the console and records errors and security violations."""

import os
import re
import subprocess
from pathlib import Path

from cluster import BINARY, ROOT, eventually
from playwright.sync_api import expect

PICTURES = ROOT / ".build/console"
DESK, PHONE = {"width": 1280, "height": 860}, {"width": 360, "height": 740}

# The timeout for waits, in milliseconds; generous for slow machines.
PATIENCE = 90000
expect.set_options(timeout=PATIENCE)


class Tab:
    def __init__(self, browser, origin):
        self.origin, self.faults, self.methods, self.commands_run = origin, [], set(), set()
        self.context = browser.new_context(
            viewport=DESK, ignore_https_errors=True, timezone_id="UTC", permissions=["clipboard-read", "clipboard-write"])
        self.context.set_default_timeout(PATIENCE)
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.faults.append(f"an exception: {error.stack}"))
        self.page.on("console", self.note_message)
        self.page.on("request", self.note_request)
        self.page.on("dialog", lambda dialog: (self.faults.append(f"a record executed a script: {dialog.message}"), dialog.dismiss()))
        self.main, self.dialog = self.page.locator("main"), self.page.locator("dialog")

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind:
            print(f"--- {self.page.url}\n{self.page.locator('body').inner_text()[:3000]}\n{self.faults}")
            self.page.screenshot(path=PICTURES / "failure.png", full_page=True)
        self.context.close()
        assert kind or not self.faults, self.faults

    def note_message(self, message):
        # Chromium logs every rejected or failed request, which pages expect. Content security policy violations also
        # arrive here as errors.
        is_expected = message.text.startswith("Failed to load resource") and (
            "/millrace.v1." in message.location["url"] or "net::ERR_CONNECTION" in message.text)
        if message.type == "error" and not is_expected:
            self.faults.append(f"an error: {message.text} {message.location['url']}")

    def note_request(self, request):
        if not request.url.startswith(self.origin + "/"):
            self.faults.append(f"request to another origin: {request.url}")
        if request.method == "POST" and '"validateOnly":true' not in (request.post_data or ""):
            self.methods.add(request.url.split("millrace.v1.")[-1])

    def open(self, view, *texts):
        """Navigates to a view and waits until it shows the texts."""
        if self.page.url.startswith(self.origin):
            # The console's listener runs before this one, so the old page is gone afterwards.
            self.page.evaluate("""(hash) => new Promise((done) => {
                addEventListener("hashchange", () => done(), { once: true });
                if (location.hash === hash) dispatchEvent(new Event("hashchange"));
                else location.hash = hash;
            })""", f"#/{view}")
        else:
            self.page.goto(f"{self.origin}/console/#/{view}")
        self.sees(*texts)

    def sees(self, *texts, within=None):
        for text in texts:
            expect(within or self.main).to_contain_text(text)

    def card(self, title):
        return self.page.get_by_role("region", name=title, exact=True)

    def press(self, label, within=None):
        (within or self.main).get_by_role("button", name=label, exact=True).click()

    def fill(self, within=None, **fields):
        for name, value in fields.items():
            (within or self.dialog).locator(f"[name={name}]").fill(str(value))

    def confirm(self, *texts):
        """Confirms the open dialog once its preview shows the texts, and returns its command line."""
        self.sees(*texts, within=self.dialog)
        button = self.dialog.locator("button.primary")
        expect(button).to_have_attribute("aria-disabled", "false")
        line = self.dialog.locator(".command code").text_content()
        button.click()
        expect(self.dialog).to_have_count(0)
        return line

    def cancel(self):
        self.page.keyboard.press("Escape")
        expect(self.dialog).to_have_count(0)

    def copied(self, label, within=None):
        """Returns the text that a button copies to the clipboard."""
        self.page.evaluate("navigator.clipboard.writeText('')")
        self.press(label, within)
        eventually("something is copied", lambda: self.page.evaluate("navigator.clipboard.readText()"))
        return self.page.evaluate("navigator.clipboard.readText()")

    def look(self, name, variants=True):
        """Takes light, dark and phone screenshots, and checks that nothing overflows the phone's width."""
        expect(self.page.locator(".waiting")).to_have_count(0)
        whole = self.dialog.count() == 0
        self.page.evaluate("scrollTo(0, 0)")
        self.page.screenshot(path=PICTURES / f"{name}.png", full_page=whole)
        if variants:
            self.page.emulate_media(color_scheme="dark")
            self.page.screenshot(path=PICTURES / f"{name}-dark.png", full_page=whole)
            self.page.emulate_media(color_scheme="light")
        self.page.set_viewport_size(PHONE)
        if variants:
            self.page.screenshot(path=PICTURES / f"{name}-phone.png", full_page=whole)
        too_wide = self.page.evaluate("""[document.documentElement, ...document.querySelectorAll("dialog")]
            .some((element) => element.scrollWidth > element.clientWidth)""")
        assert not too_wide, f"{name} is wider than a phone"
        self.page.set_viewport_size(DESK)
        unnamed = self.page.evaluate("""[...document.querySelectorAll("input, select, textarea, button, a")]
            .filter((control) => !(control.labels?.length || control.ariaLabel || control.textContent.trim()))
            .map((control) => control.outerHTML)""")
        assert not unnamed, f"{name} has controls without a name: {unnamed}"

    def command_lines(self):
        return self.card("Command line").locator("code").all_text_contents()

    def run_commands(self):
        """Runs the command lines at the end of the page."""
        lines = self.command_lines()
        assert lines, f"{self.page.url} shows no command line"
        for line in set(lines) - self.commands_run:
            is_endless = line.startswith("millrace consume") and "--max-messages" not in line
            # These two commands report their findings through the exit code.
            is_question = re.match("millrace (cluster health|acl explain)", line)
            shell(line + " --exit-at-end" * is_endless, codes=(0, 1) if is_question else (0,))
        self.commands_run.update(lines)


def shell(line, codes=(0,), **environment):
    """Runs a command line in a shell and returns its output."""
    directory = Path("bin").resolve()
    if not directory.exists():
        directory.mkdir()
        (directory / "millrace").symlink_to(BINARY)
    environment = os.environ | {"PATH": f"{directory}:{os.environ['PATH']}", "no_proxy": "*"} | environment
    done = subprocess.run(
        ["bash", "-c", line], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
        errors="replace", timeout=120)
    assert done.returncode in codes, f"{line}\nexited with {done.returncode}: {done.stdout[-500:]} {done.stderr}"
    return done.stdout
