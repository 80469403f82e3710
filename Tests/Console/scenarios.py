"""Tests the console in a real browser against real clusters. Started by Tests/Console/run."""

import os
import re
import shutil
import signal
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pages
from browser import PICTURES, Tab, expect, shell
from cluster import BINARY, Cluster, Load, SecuredCluster, eventually
from playwright.sync_api import sync_playwright


@contextmanager
def step(name):
    start = time.monotonic()
    yield
    print(f"Console: {name.replace('_', ' ')} passed ({time.monotonic() - start:.0f} s)")


def empty_cluster(tab):
    tab.open("", "All is well", "No topics yet")
    tab.look("home-empty", variants=False)
    files = tab.page.evaluate("""performance.getEntries()
        .filter((entry) => entry.name.includes("/console/")).map((entry) => entry.decodedBodySize)""")
    assert 50_000 < sum(files) < 300_000, files
    paint = tab.page.evaluate("performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? 0")
    print(f"Console: {sum(files) // 1000} kB in {len(files)} files, first paint in a new browser after {paint:.0f} ms")
    tab.open("topics", "No topics yet")
    tab.open("records", "No topics yet")
    tab.open("groups", "No consumer groups yet", "No queues yet")
    tab.look("groups-empty", variants=False)
    tab.open("nodes", "Broker 1", "leader")
    tab.open("access", "ACLs are not enforced", "No ACLs", "No users")


def busy_cluster(browser):
    with Cluster(controllers=3, brokers=4) as cluster, Tab(browser, f"http://{cluster.address()}") as tab:
        with step("an empty cluster"):
            empty_cluster(tab)
        cluster.create("orders", 6, retention_ms="259200000")
        cluster.create("payments", 3)
        cluster.create("page-views", 8)
        with Load(cluster):
            for action in pages.STEPS:
                with step(action.__name__):
                    action(tab, cluster)


def many_topics(browser):
    with Cluster(controllers=1, brokers=1) as cluster, Tab(browser, f"http://{cluster.address()}") as tab:
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(
                lambda number: cluster.call("Admin/CreateTopic", name=f"sensor-{number}", requestId=cluster.random_id()),
                range(5000)))
        eventually("the broker knows all topics", lambda: len(cluster.call("Broker/Metadata")["topics"]) >= 5000)

        tab.open("topics", "5,000 topics", "1–50 of 5,000")
        assert tab.page.evaluate("document.querySelectorAll('*').length") < 1500
        tab.look("topics-many", variants=False)
        tab.press("Next")
        tab.sees("sensor-99", "51–100 of 5,000")
        tab.main.get_by_label("Filter topics").press_sequentially("-4999")
        expect(tab.main.locator("tbody tr")).to_have_count(1)
        tab.page.reload()
        expect(tab.main.locator("tbody tr")).to_have_count(1)
        tab.main.get_by_role("link", name="sensor-4999").click()
        tab.sees("All configs have their defaults")
        tab.open("records", "1–50 of 5,000")
        tab.open("groups", "No consumer groups yet")
        tab.open("nodes", "Broker 1", re.compile(r"Replicas5,0\d\d"))
        tab.open("", "All is well", "created")
        tab.look("home-many", variants=False)

        # Without a controller, the pages still show this broker's last known state.
        cluster.kill(1001)
        tab.sees("ontroller", within=tab.main.locator(".health:not(.good)"))
        tab.open("nodes", "Broker 1", "Last known epoch", "down")
        tab.look("nodes-no-controller", variants=False)


def security(browser):
    with SecuredCluster(BINARY) as cluster, Tab(browser, f"https://{cluster.address('SASL_SSL')}") as tab:
        session = tab.page.locator("#session")

        def sign_in(user, password=None):
            tab.fill(tab.main, user=user, password=password or f"{user}-password")
            tab.page.keyboard.press("Enter")

        cluster.run("topic create orders")
        cluster.run("topic create salaries")
        cluster.add_user("admin")
        cluster.add_user("mallory")
        cluster.add_user("alice", "--allow read,write --topic orders", "--allow read --group billing- --prefix")
        cluster.run("acl add --role interns --deny all --topic salaries")
        cluster.run("user alter alice --add-role interns")
        cluster.run("quota set --user alice --produce 10MB")

        tab.open("topics", "Sign in to Millrace")
        sign_in("mallory", "wrong")
        expect(tab.main.locator(".note.bad")).to_be_visible()
        tab.look("sign-in")

        # Every page handles a user without permissions.
        sign_in("mallory")
        tab.sees("No topics yet")
        tab.press("Create topic")
        tab.fill(name="mine")
        tab.sees("Permission denied", within=tab.dialog)
        tab.cancel()
        tab.open("groups", "No consumer groups yet")
        for view in "topics/orders", "records/orders", "records/orders?text=x", "groups/billing", "nodes", "access", "":
            tab.open(view, "Permission denied")
        tab.look("home-no-rights", variants=False)
        tab.press("Sign out", session)
        tab.sees("Sign in to Millrace")

        # A user with permissions for one topic can see and change only that topic, also with a token.
        tab.press("Use a token")
        tab.fill(tab.main, token=cluster.issuer.token("alice"))
        tab.page.keyboard.press("Enter")
        tab.sees("alice", within=session)
        tab.open("topics", "orders", "1 topic with")
        tab.open("records/orders", "No records yet")
        tab.press("Produce a record")
        tab.fill(value="from alice")
        tab.confirm("Appends")
        tab.sees("from alice")
        tab.press("Sign out", session)

        sign_in("`millrace acl list; false`", "wrong")
        expect(tab.main.locator(".note.bad")).to_be_visible()
        sign_in("admin")
        tab.sees("admin", within=session)
        assert tab.page.evaluate("sessionStorage.length + localStorage.length + document.cookie.length") == 0
        tab.open("access", "ACLs are enforced", "read, write", "groups with prefix billing-", "10 MB/s")
        tab.fill(tab.main, user="alice", name="salaries")
        tab.press("Explain")
        tab.sees("Denied: alice may not read the topic salaries")
        tab.sees("from 127.0.0.1", within=tab.card("Recent denials"))
        expect(tab.card("Recent denials").locator("code")).to_have_count(0)
        tab.look("access")
        for line in tab.command_lines()[1:]:
            assert "admin-password" not in line
            assert "alice" in shell(f"{line} --ca ca.pem", MILLRACE_PASSWORD="admin-password")
        tab.open("access?user=alice&operation=write&type=topic&name=orders", "Allowed: alice may write")

        # Revoked credentials sign the tab out.
        tab.open("", "All is well")
        cluster.run("user delete admin")
        tab.sees("Sign in to Millrace")


SCENARIOS = [busy_cluster, many_topics, security]


def main():
    chosen = [scenario for scenario in SCENARIOS if scenario.__name__ in sys.argv[1:] or len(sys.argv) == 1]
    assert chosen, f"the scenarios are {[scenario.__name__ for scenario in SCENARIOS]}"
    chromium = shutil.which("chromium")
    assert chromium, "Chromium is missing: apt-get install chromium"
    # Exit normally on SIGTERM, so that the clusters and the browser are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    PICTURES.mkdir(parents=True, exist_ok=True)
    # These tests need no durability, and tmpfs creates and deletes 5,000 log directories much faster.
    place = "/dev/shm" if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 2 << 30 else None
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu", "--no-proxy-server"])
        try:
            for scenario in chosen:
                with tempfile.TemporaryDirectory(prefix="console-", dir=place) as directory, step(scenario.__name__):
                    os.chdir(directory)
                    scenario(browser)
        finally:
            os.chdir("/")
            browser.close()
    print(f"Console: screenshots are in {PICTURES}")


if __name__ == "__main__":
    main()
