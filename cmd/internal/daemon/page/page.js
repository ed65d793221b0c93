"use strict";
// The page is complete without this script. It adds refreshing, buttons that copy, and the timeline's readout.
document.documentElement.classList.add("live");

// patch makes a node equal to a fresh one. Unchanged nodes stay, and with them focus, selection and open tables.
function patch(node, fresh) {
  if (node.nodeName !== fresh.nodeName) return node.replaceWith(fresh);
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== fresh.data) node.data = fresh.data;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  const have = [...node.childNodes], want = [...fresh.childNodes];
  want.forEach((child, i) => (have[i] ? patch(have[i], child) : node.append(child)));
  have.slice(want.length).forEach((child) => child.remove());
}

let timer;
function schedule() {
  clearTimeout(timer);
  timer = setTimeout(refresh, document.querySelector(".plan") ? 2000 : document.hidden ? 60000 : 5000);
}

async function refresh() {
  let problem = "";
  try {
    const response = await fetch(location.pathname, { signal: AbortSignal.timeout(10000) });
    if (!response.ok) throw new Error(response.statusText);
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    const version = (d) => d.querySelector("style").textContent + d.querySelector("script").textContent;
    if (version(fresh) !== version(document)) return location.reload(); // stewardd was upgraded
    for (const part of ["#page", "head title", "link"]) {
      patch(document.querySelector(part), fresh.querySelector(part));
    }
    showPointed();
  } catch {
    problem = `stewardd is not responding. This is the state of ${document.getElementById("now").textContent}.`;
  }
  const banner = document.getElementById("offline");
  if (banner.textContent !== problem) banner.textContent = problem;
  schedule();
}
document.addEventListener("visibilitychange", () => document.hidden || refresh());
schedule();

document.addEventListener("click", async ({ target }) => {
  if (!target.matches(".command button")) return;
  const code = target.previousElementSibling;
  try {
    await navigator.clipboard.writeText(code.textContent);
    target.textContent = "Copied";
  } catch {
    getSelection().selectAllChildren(code); // no clipboard without TLS, except on loopback
    target.textContent = "Selected";
  }
});

// showPointed describes the window or gap under the pointer, or else the nearest snapshot.
let pointer;
function showPointed() {
  document.querySelectorAll(".pointed").forEach((shape) => shape.classList.remove("pointed"));
  document.querySelectorAll(".readout").forEach((readout) => readout.replaceChildren());
  const under = pointer && document.elementFromPoint(pointer.clientX, pointer.clientY);
  const svg = under?.closest(".timeline");
  if (!svg) return;
  const x = pointer.clientX - svg.getBoundingClientRect().left;
  const distance = (mark) => Math.abs(mark.x1.baseVal.value - x);
  const shape = under.closest(".window, .gap") ??
    [...svg.querySelectorAll(".mark")].reduce((a, b) => (distance(b) < distance(a) ? b : a));
  shape.classList.add("pointed");
  svg.parentNode.querySelector(".readout").textContent = shape.textContent;
}
for (const type of ["pointermove", "pointerdown"]) {
  document.addEventListener(type, (event) => {
    pointer = event;
    showPointed();
  });
}
