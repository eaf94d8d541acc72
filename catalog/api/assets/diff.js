// Compares two texts line by line.

/** @typedef {{sign: " " | "-" | "+", text: string}} Edit */

/** The search gives up after this many edits, which bounds its time and memory. */
const EDITS_MAX = 2000;

/**
 * The edits that turn `before` into `after`. They are the fewest possible, unless more than EDITS_MAX are needed.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Edit[]}
 */
export function diffLines(before, after) {
  // Myers's algorithm. rounds[d][k + d] is the furthest index in `before` that d edits reach on the diagonal k.
  /** @type {Int32Array[]} */
  const rounds = [];
  for (let d = 0; d <= EDITS_MAX; d++) {
    const round = new Int32Array(2 * d + 1);
    rounds.push(round);
    for (let k = -d; k <= d; k += 2) {
      let x = d === 0 ? 0 : lastEdit(rounds, d, k).x;
      while (x < before.length && x - k < after.length && before[x] === after[x - k]) x++;
      round[k + d] = x;
      if (x >= before.length && x - k >= after.length) return trace(rounds, k, before, after);
    }
  }
  return [...before.map((text) => edit("-", text)), ...after.map((text) => edit("+", text))];
}

/**
 * Replaces each run of unchanged lines that are not near a change with its length. A single line stays.
 * @param {Edit[]} edits
 * @param {number} context the number of lines to keep on each side of a change
 * @returns {(Edit | number)[]}
 */
export function collapse(edits, context) {
  /** @type {(Edit | number)[]} */
  const shown = [];
  const far = edits.map((_, index) => edits.slice(Math.max(0, index - context), index + context + 1).every(({ sign }) => sign === " "));
  edits.forEach((line, index) => {
    const last = shown.at(-1);
    if (!far[index] || !(far[index - 1] || far[index + 1])) shown.push(line);
    else if (typeof last === "number") shown[shown.length - 1] = last + 1;
    else shown.push(1);
  });
  return shown;
}

/**
 * The last edit of the best path with d edits on the diagonal k, and the index in `before` after that edit.
 * @param {Int32Array[]} rounds
 * @param {number} d
 * @param {number} k
 */
function lastEdit(rounds, d, k) {
  const [left, right] = [rounds[d - 1][k + d - 2], rounds[d - 1][k + d]];
  const added = k === -d || (k !== d && left < right);
  return { added, x: added ? right : left + 1 };
}

/**
 * Follows the path back from its end on the diagonal k.
 * @param {Int32Array[]} rounds
 * @param {number} k
 * @param {string[]} before
 * @param {string[]} after
 */
function trace(rounds, k, before, after) {
  const edits = [];
  for (let d = rounds.length - 1; d >= 0; d--) {
    const { added, x } = d === 0 ? { added: false, x: 0 } : lastEdit(rounds, d, k);
    for (let index = rounds[d][k + d] - 1; index >= x; index--) edits.push(edit(" ", before[index]));
    if (d > 0) edits.push(added ? edit("+", after[x - k - 1]) : edit("-", before[x - 1]));
    k += added ? 1 : -1;
  }
  return edits.reverse();
}

/**
 * @param {Edit["sign"]} sign
 * @param {string} text
 * @returns {Edit}
 */
function edit(sign, text) {
  return { sign, text };
}
