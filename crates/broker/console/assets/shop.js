// The shop of `yeoul demo`. It uses only the public API: GET reads the stock, and POST writes a basket or nothing.
// The braces keep its names apart from those of console.js.
"use strict"
{
  const STOCK = "stock/"
  const DELIVERY_ITEMS = 5
  const HOLD_MS = 30_000
  // The broker deletes an order a day after its last change.
  const DELETION = { after_ms: 86_400_000 }
  const OPEN_DELIVERY = "open-delivery"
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

  // The open order has a key, a basket and a step: "sale", "hold" or "payment" until that put is decided, and "held"
  // until the buyer pays. A repeated put has the same id, so it counts once. The tab stores the order for a reload.
  let order = JSON.parse(sessionStorage.getItem(OPEN_ORDER))
  // A sale empties the basket. Until the buyer fills it again, a further click repeats the confirmation.
  let isSold = false
  // The numbers of the last stock that was requested, and of the last one that was shown.
  let requestedStock = 0
  let shownStock = 0

  // Returns the body of the answer, with its status. Without an answer, the status is 0.
  async function call(url, options) {
    try {
      const response = await fetch(url, { ...options, signal: AbortSignal.timeout(15_000) })
      return { ...await response.json(), status: response.status }
    } catch {
      return { status: 0 }
    }
  }

  async function put(request) {
    const body = JSON.stringify(request)
    const answer = await call(shop.action, { method: "POST", headers: { "Content-Type": "application/json" }, body })

    const { status, ...fields } = answer
    log.append(`POST ${shop.action}\n${body}\n${status} ${JSON.stringify(fields)}\n`)
    exchange.hidden = false
    return answer
  }

  // Reads the stock and a held order at one moment.
  async function showStock() {
    const number = ++requestedStock
    const held = order?.step === "held" ? order : null
    const keys = [...items, ...held ? [held] : []].map(it => ["key", it.key])
    const answer = await call(`${shop.action}?${new URLSearchParams(keys)}`)
    // A slow answer must not replace a newer one.
    if (number < shownStock) return
    shownStock = number

    for (const [index, item] of items.entries()) {
      item.stock.textContent = answer.status === 200 ? answer.values[index].value?.text ?? "0" : texts.unknown
    }
    if (held && held === order && answer.status === 200 && !answer.values.at(-1).value?.text.startsWith("held")) {
      // A copy of this tab can have paid.
      show(answer.values.at(-1).value?.text.startsWith("sold") ? sold() : expired())
    }
  }

  const newId = () => crypto.getRandomValues(new BigUint64Array(1))[0]

  function newOrder(step) {
    const chosen = items.filter(item => item.quantity.valueAsNumber > 0)
    const basket = Object.fromEntries(chosen.map(item => [item.key, item.quantity.valueAsNumber]))
    return chosen.length > 0 ? { key: `order/${newId()}`, basket, step } : null
  }

  function setOrder(changed) {
    order = changed
    if (order) sessionStorage.setItem(OPEN_ORDER, JSON.stringify(order))
    for (const item of items) item.quantity.disabled = order !== null
  }

  function putOf({ key, basket, step }) {
    const contents = Object.entries(basket).map(([item, count]) => `${count} ${item.slice(STOCK.length)}`).join(", ")
    const state = name => ({ key, value: `${name}: ${contents}`, expires: DELETION })
    const additions = sign => Object.entries(basket).map(([item, count]) => ({ key: item, add: sign * count }))

    const expires = { after_ms: HOLD_MS, writes: [state("expired"), ...additions(+1)] }
    const writes = {
      sale: [state("sold"), ...additions(-1)],
      hold: [{ ...state("held"), expires }, ...additions(-1)],
      // Either the payment or the expiry changes the order.
      payment: [{ ...state("sold"), if_value: state("held").value }],
    }
    return { id: `${key}/${step}`, reason: step, writes: writes[step] }
  }

  // Sends the put of the order's step. Returns the text for the buyer, and its tone.
  async function decide() {
    const { step } = order
    const answer = await put(putOf(order))

    if (answer.status === 200 && step === "hold") {
      setOrder({ ...order, step: "held" })
      return { text: texts.held }
    }
    if (answer.status === 200) return sold()
    if (answer.status === 400) {
      // No repetition of an invalid put can succeed.
      setOrder(null)
      return { text: answer.message, tone: "critical" }
    }
    if (answer.status !== 412) return { text: `${texts.undecided} ${answer.message ?? ""}`, tone: "critical" }
    if (step === "payment") return expired()

    // A repeated refusal has no values.
    const short = ({ key, value }) =>
      texts.short.replace("{item}", items.find(item => item.key === key).label).replace("{count}", value ?? "0")
    setOrder(null)
    return { text: answer.repeated ? texts.rejected : short(answer), tone: "warning" }
  }

  function sold() {
    setOrder(null)
    isSold = true
    for (const item of items) item.quantity.value = 0
    return { text: texts.sold }
  }

  function expired() {
    setOrder(null)
    return { text: texts.expired, tone: "warning" }
  }

  // `step` is "sale" or "hold". A sale of a held basket is its payment.
  async function take(step) {
    setOrder(order ?? newOrder(step))
    if (!order) return isSold ? { text: texts.sold } : { text: texts.empty, tone: "warning" }

    if (order.step === "held" && step === "hold") return { text: texts.held }
    if (order.step === "held") setOrder({ ...order, step: "payment" })
    return decide()
  }

  async function deliver() {
    const id = sessionStorage[OPEN_DELIVERY] ??= `delivery/${newId()}`
    const writes = items.map(item => ({ key: item.key, add: DELIVERY_ITEMS }))
    const answer = await put({ id, reason: "delivery", writes })

    if (answer.status === 200 || answer.status === 412) sessionStorage.removeItem(OPEN_DELIVERY)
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

    // The stock's answer can have reported the end of a hold.
    if (outcome.hidden) show(result)
    shop.ariaBusy = "false"
  }

  function show({ text, tone = "" }) {
    outcome.className = `note ${tone}`
    outcome.hidden = false
    outcome.textContent = text
    // Only now does the buyer know the decision.
    if (!order) sessionStorage.removeItem(OPEN_ORDER)
  }

  if (order) {
    setOrder(order)
    for (const item of items) item.quantity.value = order.basket[item.key] ?? 0
    show(order.step === "held" ? { text: texts.held } : { text: texts.undecided, tone: "critical" })
  }

  shop.addEventListener("submit", event => {
    event.preventDefault()
    act(() => take("sale"))
  })
  shop.addEventListener("input", () => isSold = false)
  document.querySelector("#hold").addEventListener("click", () => shop.reportValidity() && act(() => take("hold")))
  document.querySelector("#deliver").addEventListener("click", event => event.detail > 1 || act(deliver))

  // Other buyers change the stock too.
  setInterval(() => {
    if (!document.hidden && shop.ariaBusy !== "true") showStock()
  }, 2000)
  showStock()
}
