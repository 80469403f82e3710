// The dialog in which every change is made, and signing in.

import { canSignIn, canUnlock, identify, mayChange, session, unlock } from "./api.js";
import { button, commandLine, field, h, note, notify, problem, render, valuesOf } from "./view.js";

/** Opens a modal dialog that is drawn by `draw`. The browser keeps the focus in it, and gives the focus back. */
function openModal(label, draw) {
  const element = document.body.appendChild(document.createElement("dialog"));
  element.setAttribute("aria-label", label);
  const modal = { element, close: () => element.close(), redraw: () => render(element, draw(modal)) };
  session.events.addEventListener("change", modal.redraw);
  addEventListener("hashchange", modal.close);
  element.onclose = () => {
    session.events.removeEventListener("change", modal.redraw);
    removeEventListener("hashchange", modal.close);
    element.remove();
  };
  modal.redraw();
  element.showModal();
  return modal;
}

/**
 * Asks for a change, and says what it will do before it is made. A read-only console shows all this, too.
 *
 * - `fields(values)` draws the controls, and `command(values)` is the command line that does the same.
 * - `preview(values)` changes nothing. It returns a plan whose `text` tells what will happen, or throws why that can't
 *   be. A plan with `isIncomplete` can't be carried out yet.
 * - `perform(values, plan)` makes the change, and returns a sentence about it. If the plan no longer holds, it changes
 *   nothing and returns nothing, and the preview is made again.
 */
export function askForChange(page, { title, action, isDangerous, fields, command, preview, perform }) {
  let values = {};
  let wasOutdated = false;
  let plan,
    error,
    timer,
    pending,
    isBusy = false,
    isSubmitted = false;

  function look(delay) {
    values = valuesOf(modal.element.querySelector("form"));
    const asked = (pending = values);
    isSubmitted = false;
    clearTimeout(timer);
    timer = setTimeout(async () => {
      const outcome = await (async () => preview(asked))().then(
        (found) => [found],
        (failure) => [undefined, failure],
      );
      // The answer is of no use if something else was typed meanwhile.
      if (pending !== asked) return;
      [plan, error] = outcome;
      pending = undefined;
      modal.redraw();
      if (isSubmitted) submit();
    }, delay);
    modal.redraw();
  }

  const isReady = () => mayChange() && plan && !plan.isIncomplete && !pending && !isBusy;

  async function submit() {
    // A harmless change may be confirmed before its preview is there. A dangerous one has to be seen first.
    isSubmitted = Boolean(pending) && !isDangerous && mayChange();
    if (!isReady() || !modal.element.open) return;
    [isBusy, error] = [true, undefined];
    modal.redraw();
    try {
      const outcome = await perform(values, plan);
      wasOutdated = !outcome;
      if (wasOutdated) look(0);
      else {
        notify(outcome);
        modal.close();
      }
    } catch (failure) {
      error = failure;
      if (!modal.element.open) notify(failure.message);
    }
    isBusy = false;
    modal.redraw();
    page.refresh();
  }

  const modal = openModal(title, ({ close }) =>
    h(
      "form.stack",
      {
        novalidate: true,
        oninput: () => look(200),
        onsubmit: (event) => (event.preventDefault(), submit()),
      },
      h("h2", title),
      fields?.(values),
      h(
        "div.stack",
        { "aria-live": "polite", "aria-busy": String(Boolean(pending)) },
        wasOutdated &&
          h("p", "Nothing was done, because things have changed since the preview. This is how they are now:"),
        plan && note(plan.isIncomplete ? "plain" : isDangerous ? "warn" : "accent", plan.text),
        error && problem(error),
        !plan && !error && note("plain", h("p", "Working out what this will do…")),
      ),
      commandLine(command(values)),
      h(
        "div.row",
        !mayChange() && [h("span.small.faint", "The console is read-only."), permissionButton()],
        h("button.end", { type: "button", onclick: close, autofocus: !fields }, "Cancel"),
        h("button.primary", { class: isDangerous && "bad", "aria-disabled": String(!isReady()) }, action),
      ),
    ),
  );
  look(0);
}

/** The button that ends the read-only state, if there is a way to end it. */
export function permissionButton() {
  if (canUnlock()) return button("Allow changes", () => unlock(true), "small");
  return canSignIn() && button("Sign in", openSignIn, "small");
}

export function openSignIn() {
  const form = signInForm(
    () => modal.redraw(),
    () => modal.close(),
  );
  const modal = openModal("Sign in", () => form());
}

/** Returns the function that draws a form for signing in. */
export function signInForm(redraw, done) {
  let error,
    wantsToken = false;
  const offers = (way) => session.caller?.authenticationMethods?.includes(way);

  async function submit(event) {
    event.preventDefault();
    const { user, password, token } = valuesOf(event.target);
    const secret = String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`));
    try {
      if (token !== undefined && !/^[!-~]+$/.test(token.trim())) throw new Error("This is not a token.");
      await identify(token === undefined ? `Basic ${btoa(secret)}` : `Bearer ${token.trim()}`);
      done?.();
    } catch (failure) {
      error = new Error(failure.message);
      redraw();
    }
  }

  function switchWay() {
    [wantsToken, error] = [!wantsToken, undefined];
    redraw();
  }

  return () => {
    if (!canSignIn()) {
      return note(
        "warn",
        h("strong", "Nobody can sign in here"),
        h("p", "Passwords and tokens are taken over TLS only. Open the console at a listener that has TLS."),
      );
    }
    return h(
      "form.stack",
      { onsubmit: submit },
      h("h2", "Sign in to Millrace"),
      wantsToken || !offers("password")
        ? field("Token", "token", { type: "password", required: true })
        : [
            field("User", "user", { autocomplete: "username", required: true }),
            field("Password", "password", { type: "password", autocomplete: "current-password", required: true }),
          ],
      h(
        "div",
        { role: "alert" },
        error ? problem(error) : h("p.small.faint", "You stay signed in until this tab is closed or reloaded."),
      ),
      h(
        "div.row",
        h("button.primary", "Sign in"),
        offers("token") &&
          offers("password") &&
          button(wantsToken ? "Use a password" : "Use a token", switchWay, "quiet"),
        done && button("Cancel", done, "end"),
      ),
    );
  };
}
