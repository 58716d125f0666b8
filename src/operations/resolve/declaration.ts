// What a stack's declaration adds to its files before Compose runs. Secret references are still tokens.

import { renderApp, type SecretRef } from '../../core/render/app/render-app.ts';
import { buildStackOverride, buildStackVariables } from '../../core/render/plain-stack.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { InvalidStack } from './invalid-stack.ts';

export interface Declaration {
  /** The rendered template of an app; null for a plain project. */
  readonly text: string | null;
  readonly overrides: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly secrets: readonly SecretRef[];
  readonly owners: ProjectContext['owners'];
  readonly extensions: ProjectContext['extensions'];
}

export function renderDeclaration(stack: LoadedStack, snapshot: FleetSnapshot): Declaration {
  if (stack.layout.kind === 'app') {
    const { diagnostics, ...rendered } = renderApp({ stack, fleet: snapshot.fleet.stacks });
    const errors = diagnostics.filter(({ severity }) => severity === 'error');
    if (errors.length > 0) throw new InvalidStack(errors);
    return { ...rendered, overrides: [], environment: {} };
  }
  // The process environment is never passed on: only what the stack itself declares may be interpolated.
  const { variables, secrets } = buildStackVariables(stack);
  const override = buildStackOverride(stack);
  return {
    text: null,
    overrides: override === null ? [] : [override],
    environment: variables,
    secrets,
    owners: [],
    extensions: stack.extensions,
  };
}
