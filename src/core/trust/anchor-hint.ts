// Reads and formats `trust/anchor.yaml`, which identifies the fleet to commands that run in a git clone.
import { parseDocument } from '../spec/yaml.ts';
import { decodeUtf8 } from './policy/policy-file.ts';

/** The contents of `trust/anchor.yaml`. They authorise nothing: a controller trusts only its own configuration. */
export interface AnchorHint {
  readonly fleet: string;
  /** The full ref name, such as `refs/heads/main`. */
  readonly ref: string;
  readonly environment: string;
  /** The commit ID from which every accepted commit must descend. */
  readonly genesis: string;
  /** The hex SHA-256 of policy version 1. */
  readonly policy: string;
}

export const ANCHOR_PATH = 'trust/anchor.yaml';

const KEYS = ['fleet', 'ref', 'environment', 'genesis', 'policy'] as const;

export const ANCHOR_PATTERNS: Readonly<Record<keyof AnchorHint, RegExp>> = {
  fleet: /^[0-9a-zA-Z-]{8,64}$/,
  ref: /^refs\/[^\s~^:?*[\\\x00-\x1f\x7f]{1,250}$/,
  environment: /^[^\s\x00-\x1f\x7f](?:[^\x00-\x1f\x7f]{0,98}[^\s\x00-\x1f\x7f])?$/,
  genesis: /^[0-9a-f]{40}$/,
  policy: /^[0-9a-f]{64}$/,
};

/** Returns the parsed hint or a validation error. */
export function readAnchorHint(bytes: Uint8Array): { readonly hint: AnchorHint } | { readonly error: string } {
  const text = decodeUtf8(bytes);
  if (text === null) return { error: 'the file is not valid UTF-8' };
  const { parsed, diagnostics } = parseDocument(ANCHOR_PATH, text);
  if (parsed === null) return { error: diagnostics[0]?.summary ?? 'the file is not valid YAML' };
  const value = parsed.value as Readonly<Record<string, unknown>> | null;
  if (typeof value !== 'object' || value === null || value['kind'] !== 'TrustAnchor')
    return { error: 'expected `kind: TrustAnchor`' };
  const invalidKey = KEYS.find((key) => {
    const field = value[key];
    return typeof field !== 'string' || !ANCHOR_PATTERNS[key].test(field);
  });
  if (invalidKey !== undefined) return { error: `\`${invalidKey}\` is missing or malformed` };
  const getField = (key: keyof AnchorHint): string => value[key] as string;
  return {
    hint: {
      fleet: getField('fleet'),
      ref: getField('ref'),
      environment: getField('environment'),
      genesis: getField('genesis'),
      policy: getField('policy'),
    },
  };
}

const formatFields = (hint: AnchorHint, indent: string): string =>
  KEYS.map((key) => `${indent}${key}: ${JSON.stringify(hint[key])}\n`).join('');

export const formatAnchorHint = (hint: AnchorHint): string =>
  `# Used by windlass commands in a git clone. Controllers ignore this file and use trust.anchor in their windlass.yaml.
apiVersion: windlass/v1
kind: TrustAnchor
${formatFields(hint, '')}`;

/** Formats the `trust` block for the controller's windlass.yaml. */
export const formatAnchorBlock = (hint: AnchorHint): string =>
  `trust:\n  deploy: none\n  anchor:\n${formatFields(hint, '    ')}`;
