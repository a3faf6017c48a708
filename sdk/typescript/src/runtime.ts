// The features of Node.js, Deno and Bun that the client uses if they exist. Browsers lack them.

interface Process {
  getBuiltinModule?(name: string): any;
  on?(event: 'exit', listener: () => void): void;
  off?(event: 'exit', listener: () => void): void;
}

/** A value that a function passes on to all asynchronous work that it starts. */
export interface AsyncContext<T> {
  getStore(): T | undefined;
  run<R>(value: T, callback: () => R): R;
}

const { process } = globalThis as { process?: Process };
let unwrittenRecords = 0;

export function newAsyncContext<T>(): AsyncContext<T> | undefined {
  // A static import would make bundlers fail for browsers.
  const hooks = process?.getBuiltinModule?.('node:async_hooks');
  return hooks && new hooks.AsyncLocalStorage();
}

/** Counts the records of all clients that await a response, so that `process.exit()` does not lose them silently. */
export function countUnwritten(change: number): void {
  if (unwrittenRecords === 0 && change > 0) process?.on?.('exit', reportUnwritten);
  unwrittenRecords += change;
  if (unwrittenRecords === 0) process?.off?.('exit', reportUnwritten);
}

function reportUnwritten(): void {
  console.error(`tidegate: ${unwrittenRecords} record(s) may be lost; await close() before exiting`);
}
