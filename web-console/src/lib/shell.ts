// Helpers for building POSIX shell commands that the user can copy.

import { SERVER } from '../api';

export type Commands = { curl: string; tidegate?: string };

const quote = (word: string) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`);

export const curl = (path: string, ...words: string[]) => ['curl', SERVER + path, ...words].map(quote).join(' ');
export const tidegate = (...words: string[]) => ['tidegate', '--server', SERVER, ...words].map(quote).join(' ');
