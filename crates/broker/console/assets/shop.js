// The shop of `yeoul demo`. It uses only the public API: GET lists the stock, and POST writes a basket or nothing.
// The braces keep its names apart from those of console.js.
"use strict"
{
  const STOCK = "stock/"
  const REJECTED = "rejected"
  const DELIVERY_ITEMS = 5
  const OPEN_ORDER = "open-order"

  const shop = document.querySelector("#shop")
  const outcome = document.querySelector("#outcome")
  const exchange = document.querySelector("#exchange")
  const log = exchange.querySelector("code")
  const texts = shop.dataset
  const items = [...shop.querySelectorAll("tr[data-key]")].map(row => ({
    key: row.dataset.key,
    label: row.querySelector("th").textContent,
    stock: row.querySelector(".stock"),
    quantity: row.querySelector("input"),
  }))

  // The order without a decision. A repetition sends the same key, so the basket is sold at most once.
  // The tab stores it, so that it survives a reload.
  let order = JSON.parse(sessionStorage.getItem(OPEN_ORDER))
  // A sale empties the basket. Until the buyer fills it again, a further click repeats the confirmation.
  let isSold = false
  // The numbers of the last list that was requested, and of the last one that was shown.
  let requestedList = 0
  let shownList = 0

  // Returns the body of the answer, with its status. Without an answer, the status is 0.
  async function call(url, options) {
    try {
      const response = await fetch(url, { ...options, signal: AbortSignal.timeout(15_000) })
      return { ...await response.json(), status: response.status }
    } catch {
      return { status: 0 }
    }
  }

  async function put(writes) {
    const body = JSON.stringify({ writes })
    const answer = await call(shop.action, { method: "POST", headers: { "Content-Type": "application/json" }, body })

    const { status, ...fields } = answer
    log.append(`POST ${shop.action}\n${body}\n${status} ${JSON.stringify(fields)}\n`)
    exchange.hidden = false
    return answer
  }

  async function showStock() {
    const number = ++requestedList
    const answer = await call(`${shop.action}?prefix=${STOCK}`)
    // A slow list must not replace a newer one.
    if (number < shownList) return
    shownList = number

    for (const item of items) {
      const entry = answer.values?.find(entry => entry.key.text === item.key)
      item.stock.textContent = answer.status === 200 ? entry?.value.text ?? "0" : texts.unknown
    }
  }

  function newOrder() {
    const basket = items.filter(item => item.quantity.valueAsNumber > 0)
    if (basket.length === 0) return null

    const key = `order/${crypto.getRandomValues(new BigUint64Array(1))[0]}`
    const value = basket.map(item => `${item.quantity.valueAsNumber} ${item.key.slice(STOCK.length)}`).join(", ")
    const takings = basket.map(item => ({ key: item.key, add: -item.quantity.valueAsNumber }))
    return { key, writes: [{ key, value, if_absent: true }, ...takings] }
  }

  // Returns the text for the buyer, its tone, and whether the order is decided.
  async function decide({ key, writes }) {
    let answer = await put(writes)

    // An earlier attempt can still arrive after a delivery. The rejection takes the order's key, so that attempt fails.
    if (answer.reason === "insufficient") {
      const item = items.find(item => item.key === answer.key)
      const text = texts.short.replace("{item}", item.label).replace("{count}", answer.value ?? "0")
      answer = await put([{ key, value: REJECTED, if_absent: true }])
      if (answer.status === 200) return { text, tone: "warning", isDecided: true }
    }

    // After `exists`, the stored value decides.
    const exists = answer.reason === "exists"
    if (exists && answer.value === REJECTED) return { text: texts.rejected, tone: "warning", isDecided: true }
    if (exists || answer.status === 200) return { text: texts.sold, isDecided: true, isSold: true }
    return { text: `${texts.undecided} ${answer.message ?? ""}`, tone: "critical", isDecided: false }
  }

  async function buy() {
    order ??= newOrder()
    if (!order) return isSold ? { text: texts.sold } : { text: texts.empty, tone: "warning" }

    sessionStorage.setItem(OPEN_ORDER, JSON.stringify(order))
    for (const item of items) item.quantity.disabled = true
    const result = await decide(order)
    if (!result.isDecided) return result

    order = null
    isSold = result.isSold
    for (const item of items) {
      item.quantity.disabled = false
      if (isSold) item.quantity.value = 0
    }
    return result
  }

  async function deliver() {
    const answer = await put(items.map(item => ({ key: item.key, add: DELIVERY_ITEMS })))
    if (answer.status === 200) return { text: texts.delivered }
    return { text: `${texts.undelivered} ${answer.message ?? ""}`, tone: "critical" }
  }

  // Runs one action at a time, and shows its result together with the new stock.
  async function act(action) {
    if (shop.ariaBusy === "true") return
    shop.ariaBusy = "true"
    outcome.hidden = true
    log.textContent = ""

    const result = await action()
    await showStock()

    show(result)
    if (!order) sessionStorage.removeItem(OPEN_ORDER)
    shop.ariaBusy = "false"
  }

  function show({ text, tone = "" }) {
    outcome.className = `note ${tone}`
    outcome.hidden = false
    outcome.textContent = text
  }

  if (order) {
    for (const item of items) {
      item.quantity.value = -(order.writes.find(write => write.key === item.key)?.add ?? 0)
      item.quantity.disabled = true
    }
    show({ text: texts.undecided, tone: "critical" })
  }

  shop.addEventListener("submit", event => {
    event.preventDefault()
    act(buy)
  })
  shop.addEventListener("input", () => isSold = false)
  document.querySelector("#deliver").addEventListener("click", event => event.detail > 1 || act(deliver))

  // Other buyers change the stock too.
  setInterval(() => {
    if (!document.hidden && shop.ariaBusy !== "true") showStock()
  }, 2000)
  showStock()
}
