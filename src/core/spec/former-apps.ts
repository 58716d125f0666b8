// The earlier versions of a bundled app. When a release corrects a file, the old one moves to `former/N/` in the app's folder.
import type { LoadedApp, LoadedStack } from './loaded.ts';

/** Matches a path below `apps/`, and captures the number of the version and the file's own path. */
export const FORMER_FILE = /^[^/]+\/former\/([1-9]\d*)\/(.+)$/;

/**
 * Returns the app with the files of its first release. A stack's `sourceDigest` is computed from this form, because
 * holds and rollbacks would take a changed digest for a new commit.
 */
export function asFirstReleased({ former = [], ...app }: LoadedApp): LoadedApp {
  const { 'compose.yaml': text = app.template.text, ...texts } = Object.fromEntries(
    former.toReversed().flatMap((files) => Object.entries(files)),
  );
  return { ...app, template: { ...app.template, text }, texts: { ...app.texts, ...texts } };
}

/** Returns the stack with each earlier template of its app, the newest first. */
export function listFormerStacks(stack: LoadedStack): readonly LoadedStack[] {
  if (stack.layout.kind !== 'app') return [];
  const { app } = stack.layout;
  const texts = (app.former ?? []).flatMap((files) => files['compose.yaml'] ?? []).reverse();
  return texts.map((text) => ({
    ...stack,
    layout: { kind: 'app', app: { ...app, template: { ...app.template, text } } },
  }));
}
