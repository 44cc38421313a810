// Draws the `mermaid` blocks, as GitHub does. site.css adapts their colors to the dark themes.
{
  // Smaller text is hard to read, so a wide diagram scrolls on a phone.
  const SCALE_MIN = 0.65
  const COMPACT = {
    flowchart: { minNodeWidth: 0, wrappingWidth: 200, padding: 8, nodeSpacing: 25, rankSpacing: 30 },
    sequence: { mirrorActors: false, actorMargin: 20, diagramMarginX: 10, height: 40 },
  }

  mermaid.initialize({ startOnLoad: false, theme: "neutral", look: "classic", fontFamily: "sans-serif", ...COMPACT })
  document.querySelectorAll("code.language-mermaid").forEach(async (code, number) => {
    const figure = document.createElement("figure")
    figure.className = "diagram"
    figure.innerHTML = (await mermaid.render(`diagram-${number}`, code.textContent)).svg
    figure.firstChild.style.minWidth = `${figure.firstChild.viewBox.baseVal.width * SCALE_MIN}px`
    code.parentElement.replaceWith(figure)
  })
}
