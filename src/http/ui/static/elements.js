// Finds elements of the page, with their types.

/**
 * Returns an element that the page has to have.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} within
 */
export const one = (selector, type, within = document) => {
  const found = within.querySelector(selector);
  if (found instanceof type) return found;
  throw new Error(`The page has no ${type.name} ${selector}`);
};

/** Returns the element with this id, which the page has to have. @param {string} id */
export const byId = (id) => one(`#${id}`, HTMLElement);

/**
 * Returns the element around the target of an event that matches `selector`.
 * @param {Event} event
 * @param {string} selector
 * @returns {HTMLElement | SVGElement | null}
 */
export const around = ({ target }, selector) => (target instanceof Element ? target.closest(selector) : null);
