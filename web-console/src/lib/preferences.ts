// The user's language and time zone. They are personal settings, so they are stored in the browser and not in the URL.

import { useSyncExternalStore } from 'react';

export type Preferences = { language: 'en' | 'zh-CN'; zone: string };

const KEY = 'tidegate-preferences';
export const LOCAL_ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;
const listeners = new Set<() => void>();

function load(): Preferences {
  const defaults: Preferences = { language: navigator.language.startsWith('zh') ? 'zh-CN' : 'en', zone: 'local' };
  try {
    const { language, zone }: Preferences = { ...defaults, ...JSON.parse(localStorage.getItem(KEY) ?? '{}') };
    // Throws for a zone that this browser does not know.
    if (zone !== 'local') new Intl.DateTimeFormat('en', { timeZone: zone });
    return { language: language === 'zh-CN' ? language : 'en', zone };
  } catch {
    return defaults;
  }
}

export let preferences = load();

export const timeZone = () => (preferences.zone === 'local' ? LOCAL_ZONE : preferences.zone);

export function setPreferences(change: Partial<Preferences>) {
  preferences = { ...preferences, ...change };
  listeners.forEach((listener) => listener());
  try {
    localStorage.setItem(KEY, JSON.stringify(preferences));
  } catch {
    // Without storage, the choice lasts until the page is closed.
  }
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export const usePreferences = () => useSyncExternalStore(subscribe, () => preferences);
