// Draws the `mermaid` code blocks. The library is large, so only pages with a diagram load it.
for (const code of document.querySelectorAll("code.language-mermaid")) {
  code.parentElement.replaceWith(Object.assign(document.createElement("div"), { className: "mermaid", textContent: code.textContent }));
}
if (document.querySelector(".mermaid")) {
  document.head.append(Object.assign(document.createElement("script"), { src: `${path_to_root}mermaid.min.js` }));
}
