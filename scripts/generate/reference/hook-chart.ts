// Draws the statechart on the page about hooks, from the hooks of the bundled Keycloak app.
import { join } from 'node:path';
import { compileHookChart } from '../../../src/core/hook/compile.ts';
import { renderMermaid } from '../../../src/core/hook/mermaid.ts';
import { renderHooks } from '../../../src/core/render/hooks.ts';
import { loadFiles, readFolderFiles } from '../../../test/core/spec/load-files.ts';

const MERMAID_BLOCK = /^```mermaid\n[\s\S]*?^```$/m;
const STACKS = {
  'stacks/pg.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: postgres\n',
  'stacks/sso.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: keycloak\nintegrate: { database: pg }\n',
};

function drawKeycloakChart(): string {
  const { fleet } = loadFiles(STACKS, { bundled: readFolderFiles(join(import.meta.dirname, '../../../apps')) });
  const stack = fleet.stacks.get('sso');
  const actions = stack ? renderHooks(stack, fleet.stacks, 'post_update').actions : [];
  if (actions.length === 0) throw new Error('the app keycloak is invalid or has no post_update hook to draw');
  return renderMermaid(compileHookChart({ stack: 'sso', phase: 'post_update', actions }));
}

/** Replaces the page's Mermaid block. The rest of the page is not generated. */
export function insertHookChart(page: string): string {
  if (!MERMAID_BLOCK.test(page)) throw new Error('hooks.md has no Mermaid block for the statechart');
  return page.replace(MERMAID_BLOCK, () => `\`\`\`mermaid\n${drawKeycloakChart()}\`\`\``);
}
