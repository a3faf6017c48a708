// A node hides the failure of another node from its clients, but not its own. This file takes the place of the load
// balancer that a real deployment has in front of its nodes.

const ATTEMPTS_MAX = 100;
const PAUSE_MS = 200;

export const pause = () => new Promise((resolve) => setTimeout(resolve, PAUSE_MS));

/** Returns a `fetch` that moves on to the next node if one fails. Use it only for requests that are safe to repeat. */
export function throughAnyNode(nodes) {
  let current = 0;
  return async (url, options) => {
    const { pathname, search } = new URL(url);
    for (let attempt = 1; ; attempt++) {
      const used = current;
      try {
        const response = await fetch(nodes[used] + pathname + search, options);
        if (response.status < 500 || attempt === ATTEMPTS_MAX) return response;
      } catch (error) {
        if (options?.signal?.aborted || attempt === ATTEMPTS_MAX) throw error;
      }
      current = (used + 1) % nodes.length;
      await pause();
    }
  };
}
