// Lists the databases that a stack or its app declares.
import { readAppBackup } from '../render/app/render-app.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import { type Database, RECIPES } from './recipes.ts';

export type DeclaredDatabase = Database & { readonly upgrade?: 'request' | 'image' };

export function listDatabases({
  layout,
  databases,
}: Pick<LoadedStack, 'layout' | 'databases'>): readonly DeclaredDatabase[] {
  const ofApp = layout.kind === 'app' ? readAppBackup(layout.app)?.value?.databases : undefined;
  return Object.entries({ ...ofApp, ...databases }).map(([service, value]) => ({
    service,
    ...(typeof value === 'string' ? { kind: value } : value),
  }));
}

/** Whether a new major version needs an `Upgrade` request, because the image does not upgrade the files by itself. */
export const needsUpgradeRequest = ({ kind, upgrade }: DeclaredDatabase): boolean =>
  RECIPES[kind].isUpgradedByRequest && upgrade !== 'image';
