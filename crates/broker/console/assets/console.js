// The script of all pages. Without it every page can be read and every form works; figures then change when the page is loaded again.
"use strict"

const find = selector => document.querySelector(selector)
const on = (event, selector, act) => document.addEventListener(event, e => {
  const target = e.target.closest?.(selector)
  if (target) act(target, e)
})

// The server writes times with the offset that this cookie names, and in UTC without it.

const offset = String(0 - new Date().getTimezoneOffset())
const storedOffset = () => document.cookie.match(/(?:^|; )offset=([^;]*)/)?.[1] ?? "0"
if (storedOffset() !== offset) {
  document.cookie = `offset=${offset}; path=/; max-age=31536000; samesite=lax`
  if (storedOffset() === offset && find("footer")) location.reload()
}

// Copy buttons. navigator.clipboard exists with HTTPS only.

const showCopyButtons = page => page.querySelectorAll(".copy").forEach(button => button.hidden = false)
showCopyButtons(document)
on("click", ".copy", button => {
  getSelection().selectAllChildren(button.parentElement.querySelector("code"))
  document.execCommand("copy")
  getSelection().removeAllRanges()
  button.textContent = button.dataset.done
})

// A preview confirms the values that it shows, so it disappears when they are edited.

const CHOICE = "main form:not([method=post])", POST = "main form[method=post]"
const previews = document.querySelectorAll(`[data-preview], main section:has(form[method=post]), ${POST}`)
on("input", CHOICE, () => previews.forEach(preview => preview.hidden = true))
// After Back, a browser would restore edited values beside the preview of the old ones.
if (previews.length) document.querySelectorAll(CHOICE).forEach(form => form.autocomplete = "off")

// The server applies a form once for each token. Back loads the page again, so a form that appends a message gets back the token that it sent.
// Each other form shows the current state, and is a new request.

on("submit", POST, form => history.replaceState({ token: form.elements.token?.value }, ""))
const isBack = performance.getEntriesByType("navigation")[0]?.type === "back_forward"
const appending = find(`${POST}.appends`)
if (isBack && history.state?.token && appending) appending.elements.token.value = history.state.token
// The second half of a double click can land on the next page.
on("click", `${POST} :is(button, .check)`, (_, e) => e.detail > 1 && !edited && e.preventDefault())

// Updates: the server renders the page again, and each part marked data-live follows it.

const pause = find("#pause"), offline = find("#offline")
const liveParts = page => [...page.querySelectorAll("[data-live]:not([data-live] *)")]
const layout = page => liveParts(page).map(part => part.id).join()
let busy = false, edited = false
on("input", "form", () => edited = true)

async function update() {
  if (busy || document.hidden || pause.ariaPressed === "true") return
  busy = true
  try {
    const answer = await fetch(location.href, { signal: AbortSignal.timeout(10_000) })
    // The session ended, the topic was deleted, or a permission was withdrawn.
    if (answer.redirected || [403, 404].includes(answer.status)) return location.reload()
    if (!answer.ok) throw answer.status
    const page = new DOMParser().parseFromString(await answer.text(), "text/html")
    if (pause.ariaPressed === "true") return
    showCopyButtons(page)
    if (!page.querySelector("#pause")) return location.reload()
    page.querySelector("#pause").hidden = false
    // If a part has appeared or disappeared, the text around it has changed too.
    const parts = layout(page) === layout(document) ? liveParts(page) : page.querySelectorAll("#navigation, #main")
    // The tokens of a restarted broker have a new secret behind the dot.
    const token = page.querySelector("[name=token]")?.value
    for (const field of document.querySelectorAll("[name=token]")) {
      if (token && !field.value.endsWith(token.split(".")[1])) field.value = token
    }
    for (const part of parts) patch(document.getElementById(part.id), part)
    document.title = page.title
    offline.hidden = true
  } catch {
    if (offline.hidden) offline.querySelector("span").textContent = find("#updated time").textContent
    offline.hidden = false
  } finally { busy = false }
}

// After a tap, :hover stays although no pointer is there.
const POINTED = matchMedia("(hover: hover)").matches ? ":hover" : ":active"
const identity = node => [node.nodeName, ...["id", "href", "action"].map(name => node.getAttribute?.(name))].join()

// Changes only what differs, so that the focus, a selection and open details survive.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return
  if (!old.matches) return old.data = fresh.data
  // Typed text stays, and so do the messages that somebody reads, with the link that downloads them.
  if (old.matches(`form, :has(> #messages :is([open], ${POINTED}))`)) return

  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    if (name === "open") continue
    if (fresh.hasAttribute(name)) old.setAttribute(name, fresh.getAttribute(name))
    else old.removeAttribute(name)
  }

  const unused = [...old.childNodes]
  const children = [...fresh.childNodes].map(child => {
    const index = unused.findIndex(node => identity(node) === identity(child))
    if (index < 0) return child
    patch(unused[index], child)
    return unused.splice(index, 1)[0]
  })
  for (const node of unused) node.remove()

  // Rows do not change places while somebody aims at one.
  if (old.matches(`tbody:is(${POINTED}, :focus-within)`) && children.every(row => row.parentNode === old)) return
  for (const [index, child] of children.entries()) {
    if (old.childNodes[index] !== child) old.insertBefore(child, old.childNodes[index] ?? null)
  }
}

if (pause) {
  pause.hidden = false
  setInterval(update, 1000 * (find("#main").dataset.every ?? 5))
  document.addEventListener("visibilitychange", update)
  on("click", "#pause", () => pause.ariaPressed = pause.ariaPressed !== "true")
}

document.addEventListener("keydown", e => {
  if ((e.ctrlKey || e.metaKey) && e.key?.toLowerCase() === "k") e.preventDefault(), find("#search")?.focus()
})
