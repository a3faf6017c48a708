// Plans where replicas go, by the rules of `tidegate partition move plan`. A replica stays where it is unless a rule needs it elsewhere.

/** The nodes that are to have the replicas, each with its rack. */
export type Racks = Map<number, string | undefined>;

/**
 * The new replicas of partitions. Each partition keeps its number of replicas, or gets `raise` if that is more. Replicas are spread over
 * the racks first, and then over the nodes; so are the preferred leaders. Undefined if there are too few nodes.
 */
export function plan(current: number[][], racks: Racks, raise: number): number[][] | undefined {
  if (current.some((now) => Math.max(now.length, raise) > racks.size)) return undefined;
  const nodes = [...racks.keys()];
  const planned = current.map((now) => now.filter((node) => racks.has(node)));
  const load = new Tally(planned.flat());
  /** A replica in the same rack counts for more than all replicas that a node can have. */
  const cost = (node: number, others: number[]) =>
    others.filter((other) => racks.get(node) !== undefined && racks.get(other) === racks.get(node)).length * (current.length + 1) +
    load.of(node);
  const best = (others: number[]) =>
    least(
      nodes.filter((node) => !others.includes(node)),
      (node) => cost(node, others),
    );
  planned.forEach((replicas, index) => {
    while (replicas.length < Math.max(current[index]!.length, raise)) replicas.push(load.add(best(replicas)));
  });
  // Each move lowers the cost, so this ends.
  for (let hasMoved = true; hasMoved;) {
    hasMoved = false;
    for (const replicas of planned) {
      for (let place = replicas.length - 1; place >= 0; place--) {
        const from = load.add(replicas[place]!, -1);
        const others = replicas.toSpliced(place, 1);
        replicas[place] = load.add(least([from, best(others)], (node) => cost(node, others)));
        hasMoved ||= replicas[place] !== from;
      }
    }
  }
  const led = new Tally(planned.map((replicas) => replicas[0]!));
  for (const replicas of planned) {
    const former = led.add(replicas[0]!, -1);
    const leader = led.add(least(replicas, (node) => led.of(node)));
    replicas[replicas.indexOf(leader)] = former;
    replicas[0] = leader;
  }
  return planned;
}

/** The first of the nodes with the lowest cost. */
const least = (nodes: number[], cost: (node: number) => number) => nodes.reduce((best, node) => (cost(node) < cost(best) ? node : best));

/** A count for each node. */
class Tally {
  private readonly counts = new Map<number, number>();

  constructor(nodes: number[]) {
    for (const node of nodes) this.add(node);
  }

  of(node: number) {
    return this.counts.get(node) ?? 0;
  }

  /** Returns the node. */
  add(node: number, amount = 1) {
    this.counts.set(node, this.of(node) + amount);
    return node;
  }
}
