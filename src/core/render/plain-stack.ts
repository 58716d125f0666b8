// Turns the settings of a Stack document into inputs for a plain Compose project.
import type { LoadedStack } from '../spec/loaded.ts';
import { type SecretRef, type SecretTokenizer, tokenizeValue } from './app/template-context.ts';

/**
 * Builds a Compose override, as JSON, with the ports and replicas of a Stack document. Returns null if it sets neither.
 */
export function buildStackOverride(stack: LoadedStack): string | null {
  if (stack.layout.kind !== 'compose') return null;
  const services: Record<string, object> = {};
  for (const [name, ports] of Object.entries(stack.ports)) services[name] = { ports };
  for (const [name, count] of Object.entries(stack.replicas))
    services[name] = { ...services[name], scale: count, deploy: { replicas: count } };
  return Object.keys(services).length === 0 ? null : JSON.stringify({ services });
}

/** Returns the variables for interpolating a plain Compose project, with tokens in place of secrets. */
export function buildStackVariables(stack: LoadedStack): {
  readonly variables: Readonly<Record<string, string>>;
  readonly secrets: readonly SecretRef[];
} {
  const tokenizer: SecretTokenizer = { secrets: new Map(), forCompose: false };
  const variables: Record<string, string> = {};
  for (const [name, value] of Object.entries(stack.vars))
    if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean')
      variables[name] = String(tokenizeValue(value, name, stack, stack, tokenizer));
  return { variables, secrets: [...tokenizer.secrets.values()] };
}
