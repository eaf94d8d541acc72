// The next steps, as the monitor's model of the pair gives them. Pure.

/**
 * @typedef {object} Step
 * @property {string} action
 * @property {string} text
 * @property {string | null} command
 *
 * @typedef {object} Choice
 * @property {string | null} when
 * @property {Step[]} steps
 *
 * @typedef {object} Situation
 * @property {string} name
 * @property {boolean} protected
 * @property {string} title
 * @property {string} summary
 * @property {string | null} evidence
 * @property {Choice[]} choices
 *
 * @typedef {object} Paragraph
 * @property {string | null} premise
 * @property {string} text
 * @property {string | null} command
 * @property {string} subject names the command for a screen reader
 */

/**
 * The summary, and one paragraph for each step of each choice.
 * @param {Situation} situation
 * @returns {Paragraph[]}
 */
export function paragraphsOf({ name, summary, evidence, choices }) {
  const context = { premise: null, text: [summary, evidence].filter(Boolean).join(" "), command: null, subject: name };
  const steps = choices.flatMap(({ when, steps }) =>
    steps.map(({ action, text, command }, index) => ({ premise: index === 0 ? when : null, text, command, subject: `the ${action}` })));
  // The verdict above already says that the primary is down.
  return name === "primary-down" ? steps : [context, ...steps];
}
