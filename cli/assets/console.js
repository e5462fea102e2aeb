// Loads the pages that kubectl-kv renders, and applies their updates in place. Values arrive as HTML text and are never parsed here.

/** @typedef {{title?: string} & Record<string, string>} Frame The regions of the page that changed, by id. */
/** @typedef {{dialog?: string, notice?: string, location?: string, error?: string, secret?: string}} Reply */

// Unlike a cookie, local storage belongs to one port.
const SECRET = "kvfleet-secret";
const THEME = "kvfleet-theme";
const RETRY_MS = 1000;
/** The console sends a frame every second. */
const SILENCE_MS = 5000;
const FIRST_FRAME_MS = 20000;
const SEARCH_DELAY_MS = 120;
const NOTICE_MS = 5000;
const FOCUSABLE = "a[href], button:enabled, input:not([type=hidden]), select, textarea, [tabindex='0']";

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @param {ParentNode} parent @param {string} selector */
const all = (parent, selector) => /** @type {HTMLElement[]} */ ([...parent.querySelectorAll(selector)]);
const here = () => location.pathname + location.search;
const shownUrl = () => document.getElementById("browser")?.dataset.url ?? "";
const main = byId("main");
const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));

/** @param {string} path @param {RequestInit} [options] */
function request(path, options = {}) {
  return fetch(path, { ...options, headers: { ...options.headers, "x-console-secret": localStorage.getItem(SECRET) ?? "" } });
}

/** @param {Promise<Response>} pending @param {string} [failure] @returns {Promise<Reply>} */
async function replyOf(pending, failure = "The console does not respond.") {
  const response = await pending.catch(() => null);
  return response?.json().catch(() => ({ error: `The console responded with status ${response.status}.` })) ?? { error: failure };
}

let noticeTimer = 0;
/** @param {string} text */
function notify(text) {
  byId("toast").textContent = text;
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => byId("toast").replaceChildren(), NOTICE_MS);
}

// Updates

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("id") ?? node.getAttribute("data-key") : null);

/**
 * Makes the children of `target` equal to those of `source`. Nodes that stay keep their focus, selection and scroll position.
 * @param {Node} target @param {Node} source
 */
function morph(target, source) {
  const wanted = [...source.childNodes];
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (const child of [...target.childNodes]) {
    const key = keyOf(child);
    if (key !== null && keys.has(key)) keyed.set(key, child);
    else if (key !== null) child.remove();
  }
  let next = target.firstChild;
  for (const node of wanted) {
    const key = keyOf(node);
    const old = key === null ? (next && keyOf(next) === null ? next : null) : keyed.get(key);
    if (old?.nodeName !== node.nodeName) {
      target.insertBefore(node, next);
      continue;
    }
    keyed.delete(key ?? "");
    while (next && next !== old && keyOf(next) === null) {
      const skipped = next;
      next = next.nextSibling;
      skipped.remove();
    }
    if (old === next) next = next.nextSibling;
    else target.insertBefore(old, next);
    if (!old.isEqualNode(node)) update(old, node);
  }
  while (next?.nextSibling) next.nextSibling.remove();
  next?.remove();
}

/** @param {Node} old @param {Node} node */
function update(old, node) {
  if (!(old instanceof Element && node instanceof Element)) {
    old.nodeValue = node.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  morph(old, node);
}

/** @param {Frame} frame */
function apply({ title, ...regions }) {
  const focused = document.activeElement;
  if (title) document.title = title;
  for (const [id, html] of Object.entries(regions)) {
    const template = document.createElement("template");
    template.innerHTML = html;
    morph(byId(id), template.content);
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    (focused.isConnected ? focused : main).focus({ preventScroll: true });
  }
}

// The event stream

let stream = new AbortController();
let lastFrameAt = Date.now();
/** Runs when the page that the user asked for has arrived. @type {(() => void) | undefined} */
let onArrival;

/** @param {string} cause */
function showOffline(cause) {
  const seconds = Math.round((Date.now() - lastFrameAt) / 1000);
  const age = seconds < 120 ? `${seconds}s` : `${Math.round(seconds / 60)}m`;
  byId("offline").hidden = false;
  all(byId("offline"), "span").forEach((text) => (text.textContent = `Stale: last updated ${age} ago. ${cause}`));
}

/** Reads frames until the stream ends. @param {Response} response @param {AbortSignal} signal @param {() => void} onFrame */
async function readFrames(response, signal, onFrame) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let buffer = "";
  for (let chunk = await reader?.read(); chunk?.value !== undefined && !signal.aborted; chunk = await reader?.read()) {
    const lines = (buffer + chunk.value).split("\n");
    buffer = lines.pop() ?? "";
    for (const line of lines) {
      apply(JSON.parse(line));
      onFrame();
    }
  }
}

/** Follows the page of the current URL. A hidden tab holds no stream, because a browser allows only six connections per origin. */
async function connect() {
  stream.abort();
  stream = new AbortController();
  const { signal } = stream;
  while (!signal.aborted && !document.hidden) {
    const attempt = new AbortController();
    let watchdog = setTimeout(() => attempt.abort(), FIRST_FRAME_MS);
    let cause = "The console does not respond. Check that kubectl kv console is still running.";
    try {
      const response = await request(`/api/page?url=${encodeURIComponent(here())}`, { signal: AbortSignal.any([signal, attempt.signal]) });
      if (response.status === 401) {
        apply({ title: "kvfleet", navigation: "", breadcrumbs: "", context: "", session: "", main: byId("signed-out").innerHTML });
        byId("offline").hidden = true;
        return;
      }
      if (!response.ok) cause = (await replyOf(Promise.resolve(response))).error ?? cause;
      else {
        await readFrames(response, signal, () => {
          clearTimeout(watchdog);
          watchdog = setTimeout(() => attempt.abort(), SILENCE_MS);
          lastFrameAt = Date.now();
          byId("offline").hidden = true;
          onArrival?.();
          onArrival = undefined;
        });
      }
    } catch (error) {
      // These two are a broken connection and a cancelled request.
      if (!(error instanceof TypeError || error instanceof DOMException)) throw error;
    } finally {
      clearTimeout(watchdog);
    }
    if (signal.aborted) return;
    showOffline(cause);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

// Navigation

let searchTimer = 0;

/** Loads the current URL. @param {number} top The scroll position. */
function load(top) {
  clearTimeout(searchTimer);
  byId("menu").ariaExpanded = "false";
  onArrival = () => {
    for (const input of main.querySelectorAll("input")) input.value = input.defaultValue;
    for (const option of main.querySelectorAll("option")) option.selected = option.defaultSelected;
    scrollTo({ top });
  };
  void connect();
}

/** @param {string} url */
function navigate(url) {
  const isSamePage = new URL(url, location.href).pathname === location.pathname;
  history.replaceState({ top: scrollY }, "");
  if (url !== here()) history.pushState(null, "", url);
  load(isSamePage ? scrollY : 0);
}

/** Copies the page's fields to the URL's query, and loads it. */
function search() {
  const url = new URL(location.href);
  url.searchParams.delete("cursor");
  // Otherwise each typed character would start a scan.
  url.searchParams.delete("largest");
  for (const { name, value } of [...main.querySelectorAll("input"), ...main.querySelectorAll("select")]) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  history.replaceState(null, "", url);
  onArrival = undefined;
  void connect();
}

/** Exchanges the code in the URL's fragment for the secret. */
async function signIn() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (code !== null) {
    history.replaceState(null, "", here());
    const { secret } = await replyOf(fetch("/api/session", { method: "POST", body: code }));
    if (secret) localStorage.setItem(SECRET, secret);
  }
  await connect();
}

async function download() {
  const name = new URL(shownUrl(), location.href).searchParams.get("key")?.split("/").pop() || "value";
  const pending = request(`/api/value?url=${encodeURIComponent(shownUrl())}`);
  const blob = await pending.then((response) => (response.ok ? response.blob() : null)).catch(() => null);
  if (!blob) return notify((await replyOf(pending)).error ?? "");
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), NOTICE_MS);
}

function copyCommand() {
  navigator.clipboard.writeText(byId("command").textContent ?? "").then(
    () => notify("Copied the command"),
    () => notify("The browser denied access to the clipboard. Select the command, and copy it."),
  );
}

// Edits

/** The page on which the dialog was opened. */
let editUrl = "";
let hasDraft = false;
let isSubmitting = false;

/** Shows an error, and moves the editor's caret to the position that it names. @param {string} text */
function showFormError(text) {
  all(dialog, ".form-error").forEach((element) => (element.textContent = text));
  const [, line, column] = text.match(/line (\d+), column (\d+)$/)?.map(Number) ?? [];
  const editor = dialog.querySelector("textarea");
  if (!line || !column || !editor) return;
  const lines = editor.value.split("\n", line);
  const start = [...(lines.pop() ?? "")].slice(0, column - 1).join("");
  const offset = [...lines, start].join("\n").length;
  // A browser scrolls to the caret when the field gets the focus.
  editor.blur();
  editor.setSelectionRange(offset, offset);
  editor.focus();
}

/** Runs one step of an edit. After an error the form stays as it is. @param {string} action @param {object} fields */
async function edit(action, fields = {}) {
  if (isSubmitting) return;
  isSubmitting = true;
  const wasOpen = dialog.open;
  dialog.ariaBusy = "true";
  showFormError("");
  const body = JSON.stringify({ ...fields, action, url: editUrl });
  const options = { method: "POST", headers: { "content-type": "application/json" }, body };
  const failure = "The console does not respond. If you were saving or deleting, check the key before you try again.";
  const reply = await replyOf(request("/api/edit", options), failure);
  isSubmitting = false;
  dialog.ariaBusy = null;
  if (reply.dialog) {
    // The dialog was cancelled, or requested for a page that is no longer shown.
    if (!dialog.open && (wasOpen || editUrl !== shownUrl())) {
      if (action === "save") notify("The key changed while you were editing. Nothing was saved.");
      return;
    }
    dialog.innerHTML = reply.dialog;
    if (!dialog.open) dialog.showModal();
    const field = all(dialog, "[autofocus]").findLast((element) => element.checkVisibility());
    field?.focus();
    if (field instanceof HTMLInputElement) field.setSelectionRange(field.value.length, field.value.length);
  } else if (reply.location) {
    dialog.close();
    notify(reply.notice ?? "");
    navigate(reply.location);
  } else if (dialog.open) showFormError(reply.error ?? "");
  else notify(reply.error ?? "");
}

dialog.addEventListener("submit", (event) => {
  event.preventDefault();
  if (event.target instanceof HTMLFormElement && event.submitter instanceof HTMLButtonElement) {
    void edit(event.submitter.value, Object.fromEntries(new FormData(event.target)));
  }
});
dialog.addEventListener("input", ({ target }) => {
  hasDraft ||= target instanceof HTMLTextAreaElement;
  if (target instanceof HTMLInputElement && target.dataset.expect !== undefined) {
    all(dialog, "button.danger").forEach((button) => button.toggleAttribute("disabled", target.value !== target.dataset.expect));
  }
});
dialog.addEventListener("close", () => (hasDraft = false));
dialog.addEventListener("keydown", (event) => {
  if (event.key === "Escape" && (hasDraft || isSubmitting)) {
    event.preventDefault();
    if (hasDraft) showFormError("You have an unsaved draft. Choose Cancel to discard it.");
  } else if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
    event.preventDefault();
    all(dialog, "button.primary")[0]?.click();
  } else if (event.key === "Tab") {
    const stops = all(dialog, FOCUSABLE).filter((element) => element.checkVisibility());
    if (event.shiftKey) stops.reverse();
    if (event.target !== stops.at(-1)) return;
    event.preventDefault();
    stops[0]?.focus();
  }
});
addEventListener("beforeunload", (event) => hasDraft && event.preventDefault());

// Theme, pointer and keyboard

const darkSystem = matchMedia("(prefers-color-scheme: dark)");

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "system";
}

/** Choosing the system's theme means to follow the system again. */
function toggleTheme() {
  const system = darkSystem.matches ? "dark" : "light";
  const theme = (localStorage.getItem(THEME) ?? system) === "dark" ? "light" : "dark";
  if (theme === system) localStorage.removeItem(THEME);
  else localStorage.setItem(THEME, theme);
  applyTheme();
}

/** @param {number} step */
function moveInList(step) {
  const rows = all(main, "a.row");
  const focused = rows.findIndex((row) => row === document.activeElement);
  const index = focused >= 0 ? focused + step : rows.findIndex((row) => row.ariaCurrent);
  rows[Math.min(Math.max(index, 0), rows.length - 1)]?.focus();
}

document.addEventListener("click", (event) => {
  if (!(event.target instanceof Element)) return;
  const button = event.target.closest("button");
  const link = event.target.closest("a") ?? (getSelection()?.isCollapsed ? event.target.closest("tr")?.querySelector("a.row") : null);
  if (button?.dataset.action) {
    if (!isSubmitting) editUrl = shownUrl();
    void edit(button.dataset.action);
  } else if (button?.hasAttribute("data-close")) dialog.close();
  else if (button?.id === "theme") toggleTheme();
  else if (button?.id === "download") void download();
  else if (button?.id === "copy") copyCommand();
  else if (button?.id === "skip") main.focus();
  else if (button?.id === "menu") button.ariaExpanded = String(button.ariaExpanded !== "true");
  else if (link && !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey)) {
    event.preventDefault();
    navigate(link.getAttribute("href") ?? "/");
  } else if (!event.target.closest("#sidebar")) byId("menu").ariaExpanded = "false";
});

main.addEventListener("input", () => {
  // The command describes the previous choices until the next frame.
  all(main, "#copy").forEach((button) => button.toggleAttribute("disabled", true));
  clearTimeout(searchTimer);
  onArrival = undefined;
  searchTimer = setTimeout(search, SEARCH_DELAY_MS);
});

document.addEventListener("keydown", (event) => {
  const { key, target } = event;
  if (dialog.open || target instanceof HTMLSelectElement || event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
  const isOnRow = target instanceof Element && target.matches("a.row");
  if (target instanceof HTMLInputElement) {
    if (key === "Escape") main.focus({ preventScroll: true });
    else if (key === "ArrowDown" || key === "Enter") moveInList(1);
    else return;
  } else if (key === "/") document.getElementById("search")?.focus();
  else if (key === "j" || (isOnRow && key === "ArrowDown")) moveInList(1);
  else if (key === "k" || (isOnRow && key === "ArrowUp")) moveInList(-1);
  else return;
  event.preventDefault();
});

addEventListener("popstate", ({ state }) => load(state?.top ?? 0));
addEventListener("hashchange", signIn);
addEventListener("storage", ({ key }) => (key === SECRET ? connect() : applyTheme()));
document.addEventListener("visibilitychange", connect);
history.scrollRestoration = "manual";
applyTheme();
void signIn();

export {};
