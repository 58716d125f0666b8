// Turns use cases into service methods: supplies the context, and redacts results and progress messages.
import { redactJson } from '../core/redact-json.ts';
import type { OperationContext } from '../operations/context.ts';
import type { Call, Detailed, StreamCall } from './call.ts';

type Redact = (text: string) => string;

type UseCase<Args extends unknown[], Result> = (ctx: OperationContext, ...args: Args) => Result | Promise<Result>;

type Method<Args extends unknown[], Result> = (...args: Args) => Promise<Result>;

export function expose<Args extends unknown[], Result>(
  ctx: OperationContext,
  useCase: UseCase<Args, Result>,
): Method<Args, Result> {
  const run = exposeUnredacted(ctx, useCase);
  return async (...args) => redactJson(await run(...args), ctx.deps.redact);
}

export function exposeDetailed<Args extends unknown[], Reply extends Detailed<unknown, unknown>>(
  ctx: OperationContext,
  useCase: UseCase<Args, Reply>,
): Method<Args, Reply> {
  const run = exposeUnredacted(ctx, useCase);
  return async (...args) => {
    const reply = await run(...args);
    return { ...reply, result: redactJson(reply.result, ctx.deps.redact) };
  };
}

/** For results that redaction would destroy, such as a revealed secret. Progress messages are still redacted. */
export function exposeUnredacted<Args extends unknown[], Result>(
  ctx: OperationContext,
  useCase: UseCase<Args, Result>,
): Method<Args, Result> {
  return async (...args) =>
    useCase(ctx, ...(args.map((arg) => (isCall(arg) ? redactListeners(arg, ctx.deps.redact) : arg)) as Args));
}

type AnyCall = Call & Partial<StreamCall<unknown>>;

const isCall = (value: unknown): value is AnyCall =>
  typeof value === 'object' && value !== null && 'note' in value && typeof value.note === 'function';

function redactListeners(call: AnyCall, redact: Redact): AnyCall {
  return {
    ...call,
    note: (line) => call.note(redact(line)),
    onStep: (line) => (call.onStep ?? call.note)(redact(line)),
    ...(call.onTransfer && { onTransfer: (progress) => call.onTransfer?.(redactJson(progress, redact)) }),
    onItem: (item) => call.onItem?.(redactJson(item, redact)),
  };
}
