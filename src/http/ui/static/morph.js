// Updates a part of the page in place, so that focus, selected text and scroll positions stay.

/** The identity of a node. It keeps a focused button or link from turning into that of another job. */
const keyOf = (node) => `${node.nodeName} ${node.id || node.dataset?.key || node.dataset?.call || ""}`;

/** Makes `shown` equal to `next`, from which it may take nodes. */
export const morph = (shown, next) => {
  if (shown.isEqualNode(next)) return;
  if (shown.nodeType !== Node.ELEMENT_NODE) { shown.nodeValue = next.nodeValue; return; }
  for (const name of shown.getAttributeNames()) if (!next.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of next.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);

  const unused = Map.groupBy(shown.childNodes, keyOf);
  const children = [...next.childNodes].map((child) => {
    const known = unused.get(keyOf(child))?.shift();
    if (known) morph(known, child);
    return known ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  const focused = document.activeElement;
  let place = shown.firstChild;
  for (const child of children) {
    if (child === place) place = place.nextSibling; else shown.insertBefore(child, place);
  }
  // An element that moves loses the focus.
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true });
};
