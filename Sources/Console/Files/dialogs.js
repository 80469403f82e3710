// The confirmation dialog for changes, and the sign-in form.

import { canSignIn, canUnlock, identify, mayChange, session, unlock } from "./api.js";
import { button, commandLine, field, h, note, notify, problem, render, valuesOf } from "./view.js";

/** Opens a modal dialog rendered by `draw`. The browser traps and restores focus. */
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
 * Opens a dialog that previews a change before applying it. The preview also works in read-only mode.
 *
 * - `fields(values)` renders the controls, and `command(values)` returns the equivalent CLI command.
 * - `preview(values)` has no side effects. It returns a plan whose `text` describes the change, or throws if it is
 *   invalid. A plan with `isIncomplete` can't be applied yet.
 * - `perform(values, plan)` applies the change and returns a confirmation message. If the plan is outdated, it changes
 *   nothing and returns nothing, and the preview is refreshed.
 */
export function openChangeDialog(page, { title, action, isDangerous, fields, command, preview, perform }) {
  let values = {};
  let wasOutdated = false;
  let plan,
    error,
    timer,
    pending,
    isBusy = false,
    isSubmitted = false;

  function schedulePreview(delay) {
    values = valuesOf(modal.element.querySelector("form"));
    const requested = (pending = values);
    isSubmitted = false;
    clearTimeout(timer);
    timer = setTimeout(async () => {
      const outcome = await (async () => preview(requested))().then(
        (found) => [found],
        (failure) => [undefined, failure],
      );
      // Discard the result if the input has changed in the meantime.
      if (pending !== requested) return;
      [plan, error] = outcome;
      pending = undefined;
      modal.redraw();
      if (isSubmitted) submit();
    }, delay);
    modal.redraw();
  }

  const isReady = () => mayChange() && plan && !plan.isIncomplete && !pending && !isBusy;

  async function submit() {
    // A safe change may be confirmed before its preview has loaded. A dangerous one must be previewed first.
    isSubmitted = Boolean(pending) && !isDangerous && mayChange();
    if (!isReady() || !modal.element.open) return;
    [isBusy, error] = [true, undefined];
    modal.redraw();
    try {
      const outcome = await perform(values, plan);
      wasOutdated = !outcome;
      if (wasOutdated) schedulePreview(0);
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
        oninput: () => schedulePreview(200),
        onsubmit: (event) => (event.preventDefault(), submit()),
      },
      h("h2", title),
      fields?.(values),
      h(
        "div.stack",
        { "aria-live": "polite", "aria-busy": String(Boolean(pending)) },
        wasOutdated &&
          h("p", "Nothing was applied, because the state changed after the preview. This is the updated preview:"),
        plan && note(plan.isIncomplete ? "plain" : isDangerous ? "warn" : "accent", plan.text),
        error && problem(error),
        !plan && !error && note("plain", h("p", "Loading preview…")),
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
  schedulePreview(0);
}

/** Renders the button that leaves read-only mode, if that is possible. */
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

/** Returns the render function of a sign-in form. */
export function signInForm(redraw, done) {
  let error,
    wantsToken = false;
  const offers = (method) => session.caller?.authenticationMethods?.includes(method);

  async function submit(event) {
    event.preventDefault();
    const { user, password, token } = valuesOf(event.target);
    const secret = String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`));
    try {
      if (token !== undefined && !/^[!-~]+$/.test(token.trim())) throw new Error("The token is malformed.");
      await identify(token === undefined ? `Basic ${btoa(secret)}` : `Bearer ${token.trim()}`);
      done?.();
    } catch (failure) {
      error = new Error(failure.message);
      redraw();
    }
  }

  function switchMethod() {
    [wantsToken, error] = [!wantsToken, undefined];
    redraw();
  }

  return () => {
    if (!canSignIn()) {
      return note(
        "warn",
        h("strong", "Sign-in is unavailable"),
        h("p", "Passwords and tokens are accepted only over TLS. Open the console on a TLS listener."),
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
          button(wantsToken ? "Use a password" : "Use a token", switchMethod, "quiet"),
        done && button("Cancel", done, "end"),
      ),
    );
  };
}
