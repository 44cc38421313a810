// The live board of `yeoul demo`. It watches a view through the public API, and never polls.
"use strict"
{
  const MINUTE_MS = 60_000
  const RETRY_MS = 2000

  const board = document.querySelector("#board")
  const bars = [...board.querySelectorAll("rect")]
  const items = [...document.querySelectorAll("#shop tr[data-key]")]
  const labels = new Map(items.map(row => [row.dataset.key, row.querySelector("th").textContent]))
  // The rows of the view, by key.
  const rows = new Map()
  let source = null

  function watch() {
    source?.close()
    // A hidden tab must leave the browser's few connections to the others.
    if (document.hidden) return

    source = new EventSource(board.dataset.url)
    source.addEventListener("reset", apply)
    source.addEventListener("change", apply)
    source.addEventListener("failure", event => showOutage(JSON.parse(event.data).message))
    source.addEventListener("error", ({ target }) => {
      // The browser connects again by itself, except after an error status. The regular end of a stream is no outage.
      setTimeout(() => {
        if (target !== source || target.readyState === EventSource.OPEN) return
        showOutage("")
        if (target.readyState === EventSource.CLOSED) watch()
      }, RETRY_MS)
    })
  }

  function apply(event) {
    if (event.type === "reset") rows.clear()
    for (const { found, key, value } of JSON.parse(event.data).values) {
      if (found) rows.set(key.text, JSON.parse(value.text))
      else rows.delete(key.text)
    }
    board.dataset.state = "live"
    draw()
  }

  function showOutage(reason) {
    if (reason || board.dataset.state !== "waiting") board.querySelector(".reason").textContent = reason
    board.dataset.state = "waiting"
  }

  const rowsOf = part => [...rows.values()].filter(row => row.part === part)

  function draw() {
    drawList("best", rowsOf("best").sort((a, b) => b.units - a.units || a.label.localeCompare(b.label)))
    drawList("low", rowsOf("low").sort((a, b) => a.units - b.units || a.label.localeCompare(b.label)))
    drawChart(new Map(rowsOf("minute").map(row => [row.label / MINUTE_MS, Number(row.units)])))
  }

  function drawList(id, sorted) {
    const body = board.querySelector(`#${id} tbody`)
    body.replaceChildren()
    for (const { label, units } of sorted) {
      const line = body.insertRow()
      Object.assign(line.insertCell(), { className: "text", textContent: labels.get(`stock/${label}`) ?? label })
      Object.assign(line.insertCell(), { className: "n", textContent: units })
    }
  }

  // The last bar is this minute.
  function drawChart(unitsByMinute) {
    const last = Math.max(Math.floor(Date.now() / MINUTE_MS), ...unitsByMinute.keys())
    const counts = bars.map((_, index) => unitsByMinute.get(last - bars.length + 1 + index) ?? 0)
    const highest = Math.max(...counts)

    for (const [index, bar] of bars.entries()) {
      const percent = highest && 100 * counts[index] / highest
      bar.setAttribute("y", `${100 - percent}%`)
      bar.setAttribute("height", `${percent}%`)
    }
    board.querySelector("#this-minute").textContent = counts.at(-1)
    board.querySelector("#best-minute").textContent = highest
  }

  document.addEventListener("visibilitychange", watch)
  setInterval(draw, 5000)
  watch()
}
