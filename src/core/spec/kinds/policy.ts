// The schema of one version of the trust policy, which is immutable once in effect. Keys and thresholds are validated
// in the trust module, so that validating stacks does not load the key parsers.
import { type Static, Type } from 'typebox';
import { Duration, documentHeader, mapOf, oneOf, strict } from './common.ts';

export const RULED_OPERATIONS = ['deploy', 'restore', 'recover', 'clone', 'move', 'purge'] as const;
export type RuledOperation = (typeof RULED_OPERATIONS)[number];

/** The name is also used in allowed_signers, so it cannot contain spaces, quotes, commas, `*`, `?` or `!`. */
const Principal = Type.String({
  pattern: '^[a-z0-9][a-z0-9._@+-]{0,99}$',
  description: 'the name of a principal: lower-case letters, digits and `._@+-`, starting with a letter or digit',
});

const FleetId = Type.String({ pattern: '^[0-9a-zA-Z-]{8,64}$', description: 'the id of the fleet' });

const Armored = Type.String({
  pattern: '^-----BEGIN PGP PUBLIC KEY BLOCK-----\\r?\\n',
  maxLength: 200_000,
  description: 'an armored OpenPGP public key',
});

const Keys = Type.Object(
  {
    ssh: Type.Optional(
      Type.Array(
        Type.String({
          pattern: '^(?:ssh|ecdsa|sk)-[a-z0-9@.-]{1,60} [A-Za-z0-9+/]{16,12000}={0,2}(?: [^\\u0000-\\u001f]{0,200})?$',
          description: 'an SSH public key line such as "ssh-ed25519 AAAA…"',
        }),
        { minItems: 1, maxItems: 20, uniqueItems: true, description: 'SSH public keys' },
      ),
    ),
    openpgp: Type.Optional(
      Type.Array(
        Type.Union(
          [
            Armored,
            Type.Object(
              {
                fingerprint: Type.String({
                  pattern: '^[0-9A-Fa-f]{40}$',
                  description: 'the fingerprint of the primary key, 40 hex digits',
                }),
                key: Armored,
              },
              strict,
            ),
          ],
          { description: 'an armored OpenPGP public key, or a map with `key` and `fingerprint`' },
        ),
        { minItems: 1, maxItems: 20, description: 'OpenPGP public keys' },
      ),
    ),
  },
  { ...strict, minProperties: 1, description: 'the public keys of one principal' },
);

const Threshold = Type.Integer({
  minimum: 1,
  maximum: 100,
  description: 'the number of distinct principals who must sign',
});

const principalList = (description: string) =>
  Type.Array(Principal, { minItems: 1, maxItems: 200, uniqueItems: true, description });

const Rule = Type.Object(
  {
    operation: oneOf(RULED_OPERATIONS, { description: RULED_OPERATIONS.join(', ') }),
    stacks: Type.Array(
      Type.String({
        pattern: '^!?[a-z0-9_*?-]{1,63}(?:@[a-z0-9_*?-]{1,63})?$',
        description:
          'the name of a stack, or a glob of names such as "db-*", on every node; "shop@attic" or "*@prod" selects nodes',
      }),
      { minItems: 1, maxItems: 200, description: 'names or globs of stacks' },
    ),
    requesters: principalList('the principals who may request the operation; for deploy, those who may sign commits'),
    approvers: Type.Optional(principalList('the principals who may approve the operation')),
    threshold: Type.Optional(Threshold),
    requesterMayApprove: Type.Optional(
      Type.Boolean({ description: "true or false: whether the requester's own approval counts", default: false }),
    ),
    maxLifetime: Type.Optional(Duration),
    minDelay: Type.Optional(Duration),
  },
  { ...strict, description: 'a rule that authorizes one operation on a set of stacks' },
);

export const Policy = Type.Object(
  {
    ...documentHeader('Policy'),
    version: Type.Integer({
      minimum: 1,
      maximum: 1_000_000,
      description: 'the number of this version, also in its file name',
    }),
    previous: Type.Optional(
      Type.String({
        pattern: '^[0-9a-f]{64}$',
        description: "the SHA-256 of the previous version's file, 64 lower-case hex digits; absent in version 1",
      }),
    ),
    fleet: FleetId,
    principals: mapOf(Principal, Keys, 'a map of principals to their keys'),
    admins: Type.Object(
      { members: principalList('the principals who may sign new policy versions'), threshold: Threshold },
      { ...strict, description: 'the administrators of the policy and the number of signatures that a change needs' },
    ),
    statusKeys: Type.Optional(
      Type.Array(
        Type.String({
          pattern: '^SHA256:[A-Za-z0-9+/]{43}$',
          description: 'the fingerprint that `windlass doctor` shows, such as SHA256:…',
        }),
        {
          minItems: 1,
          maxItems: 20,
          uniqueItems: true,
          description: 'the controller keys that may sign the status document',
        },
      ),
    ),
    rules: Type.Array(Rule, {
      maxItems: 500,
      description:
        'a list of rules; the first that matches the operation and stack applies, and without a match the operation is denied',
    }),
  },
  {
    ...strict,
    title: 'Windlass Policy',
    description: 'Defines who may sign commits, and who may request and approve operations.',
  },
);
export type Policy = Static<typeof Policy>;
export type PolicyRule = Policy['rules'][number];
