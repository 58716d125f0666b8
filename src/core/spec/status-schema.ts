// The schema of the published status document. It allows unknown fields, so that a newer controller can add some.
import { type TSchema, Type } from 'typebox';
import { REQUEST_KINDS } from './kinds/request.ts';

const Text = Type.String();
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Amount = Type.Number({ minimum: 0 });
/** Later times cannot be formatted as a date. */
const Time = Type.Number({ minimum: 0, maximum: 8.64e15 });
const Digest = Type.String({ pattern: '^[0-9a-f]{64}$' });
const Texts = Type.Array(Text);
const nullable = (schema: TSchema) => Type.Union([Type.Null(), schema]);

const failedDrill = Type.Optional(Type.Object({ atMs: Time, code: Text, message: Text }));

const archiveFacts = {
  id: Digest,
  partial: Type.Optional(Type.Literal(true)),
  vanished: Type.Optional(Type.Literal(true)),
  readAtMs: nullable(Time),
  verifiedAtMs: nullable(Time),
  failedDrill,
  damagedAtMs: nullable(Time),
  durationMs: nullable(Type.Number()),
  replicas: Texts,
  store: Type.Optional(Text),
  removed: Type.Optional(Type.Literal(true)),
  wasOf: nullable(Text),
};

const Archive = Type.Union([
  Type.Object({
    ...archiveFacts,
    kind: Type.Literal('archive'),
    stack: Text,
    group: nullable(Text),
    purpose: Text,
    madeAtMs: Time,
    orderMs: Type.Optional(Amount),
    sizeBytes: Amount,
    blobs: Count,
    uncovered: Type.Optional(Texts),
    only: Type.Optional(Texts),
    caveats: Type.Optional(Type.Array(Type.Object({ service: Text, kind: Text, message: Text, cure: Text }))),
  }),
  Type.Object({
    ...archiveFacts,
    kind: Type.Literal('group'),
    group: Text,
    madeAtMs: Time,
    orderMs: Type.Optional(Amount),
    members: Type.Array(Type.Object({ stack: Text, archive: Digest })),
  }),
  Type.Object({ ...archiveFacts, kind: Type.Literal('damaged'), code: Text, why: Text }),
]);

const Request = Type.Object({
  id: Text,
  subject: nullable(Text),
  kind: nullable(Type.Union(REQUEST_KINDS.map((kind) => Type.Literal(kind)))),
  stacks: Texts,
  justification: Text,
  expires: nullable(Text),
  state: Text,
  reason: Text,
  detail: Text,
  isFinished: Type.Boolean(),
  requester: nullable(Text),
  approvedBy: Texts,
  missing: Count,
  mayStillSign: Texts,
  archive: nullable(
    Type.Object({
      id: Digest,
      stacks: Texts,
      group: nullable(Text),
      madeAtMs: Time,
      sizeBytes: Amount,
      uncovered: Texts,
      only: Type.Optional(Texts),
      drilledAtMs: nullable(Time),
      failedDrill,
      isDamaged: Type.Boolean(),
    }),
  ),
  discards: nullable(
    Type.Array(
      Type.Object({ kind: Text, name: Text, stack: Text, sizeBytesAtMost: nullable(Amount), sinceMs: nullable(Time) }),
    ),
  ),
  targets: Type.Optional(Texts),
  account: Type.Optional(Type.Object({ lines: Texts })),
  storage: Type.Optional(Texts),
  warnings: Texts,
  items: Type.Array(Type.Object({ item: Text, state: Text })),
  snapshot: nullable(
    Type.Object({
      state: Text,
      sinceMs: Time,
      history: Type.Array(Type.Object({ state: Text, atMs: Time, reason: Text })),
    }),
  ),
});

export const StatusDocumentSchema = Type.Object({
  format: Count,
  sequence: Count,
  publishedAtMs: Time,
  identity: nullable(Type.Object({ fleet: Text, environment: Text })),
  commit: nullable(Text),
  stacks: Texts,
  archives: nullable(Type.Array(Archive)),
  replicaOnly: Type.Optional(nullable(Texts)),
  sharedServers: Type.Optional(Type.Array(Type.Object({ stack: Text, services: Texts, clients: Texts }))),
  sharedData: Type.Optional(Type.Array(Type.Object({ place: Text, stacks: Texts, owners: Texts }))),
  requests: Type.Array(Request),
  receipts: Type.Array(Type.Object({ id: Text, claimedAtMs: Time })),
  omitted: Type.Object({ archives: Count, requests: Count, receipts: Count }),
  problems: Texts,
});
