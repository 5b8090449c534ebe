// Updates a part of the page in place, so that focus, selected text and scroll positions stay.
// @ts-nocheck

/** The identity of a row without a key: its first link or call. The links of a header only sort. */
const subjectOf = (node) => {
  const first = ["LI", "TR"].includes(node.nodeName) && !node.closest("thead") && node.querySelector("a[href], [data-call]");
  return first ? first.dataset.call ?? first.getAttribute("href") : "";
};

/** The identity of a node. It keeps a button or a link from turning into that of another job. */
const keyOf = (node) => `${node.nodeName} ${node.id || node.dataset?.key || node.dataset?.call || subjectOf(node)}`;

/** Returns an element without controls that takes the room of one that is about to vanish. */
const gapFor = (element) => {
  const gap = Object.assign(document.createElement(element.nodeName), { className: "gap", tabIndex: -1 });
  const [{ width, height }, { margin }] = [element.getBoundingClientRect(), getComputedStyle(element)];
  gap.dataset.key = " ";
  Object.assign(gap.style, { height: `${height}px`, margin }, element.matches("a") && { width: `${width}px` });
  if (element.cells) Object.assign(gap.insertCell(), { colSpan: element.cells.length, textContent: "No longer in this list" });
  else if (element.matches("li")) gap.append("No longer in this list");
  return gap;
};

/** Puts each held row at the position that it has now. A gap stands in for one that is not among `children`. */
const hold = (shown, children, held) => {
  for (const [position, child] of [...shown.children].entries()) {
    if (!held.some((row) => child.contains(row))) continue;
    const at = children.indexOf(child);
    if (at >= 0 && !held.includes(child) && !child.dataset.key) continue;
    if (at < 0 && !(child instanceof HTMLElement)) continue;
    if (at >= 0) children.splice(at, 1);
    const stays = at >= 0 || child.matches(".gap") ? child : gapFor(child);
    const following = children.filter((node) => node.nodeType === Node.ELEMENT_NODE)[position];
    children.splice(following ? children.indexOf(following) : children.length, 0, stays);
    child.successor = stays;
  }
};

/** Makes `shown` equal to `next`, from which it may take nodes. The rows in `held` keep their positions. */
export const morph = (shown, next, held = []) => {
  if (shown.isEqualNode(next)) return;
  if (shown.nodeType !== Node.ELEMENT_NODE) { shown.nodeValue = next.nodeValue; return; }
  // The user decides which details are open.
  if (shown.nodeName === "DETAILS") next.open = shown.open;
  for (const name of shown.getAttributeNames()) if (!next.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of next.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);

  const unused = Map.groupBy(shown.childNodes, keyOf);
  const children = [...next.childNodes].map((child) => {
    const known = unused.get(keyOf(child))?.shift();
    if (known) morph(known, child, held);
    return known ?? child;
  });
  if (held.some((row) => shown.contains(row))) hold(shown, children, held);
  const focused = document.activeElement;
  const wanted = new Set(children);
  for (const child of [...shown.childNodes]) if (!wanted.has(child)) child.remove();
  let place = shown.firstChild;
  for (const child of children) {
    if (child === place) place = place.nextSibling; else shown.insertBefore(child, place);
  }
  // An element that moves loses the focus.
  if (focused !== document.activeElement) presentOf(focused)?.focus({ preventScroll: true });
};

/** Returns an element if it is still in the page, else its gap, if it has one. */
export const presentOf = (element) => {
  if (!element || element.isConnected) return element;
  return presentOf(element.successor === element ? element.parentElement : element.successor ?? element.parentElement);
};
