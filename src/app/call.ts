// What a caller passes to a service method besides its input, and the shapes that it gets back.
import type { TransferProgress } from '../core/transfer.ts';
import type { Observer } from '../engine/observer.ts';

export interface Call {
  /** Cancels running work. */
  readonly signal: AbortSignal;
  /** Lets running work finish but starts no more. It also ends waits and streams. */
  readonly stop: AbortSignal;
  /** Identifies the caller in the history of a deploy, for example `cli`. */
  readonly trigger: string;
  /** The login name of the person who runs the command, where `trigger` does not name the caller. */
  readonly user?: string | undefined;
  /** Receives progress messages, with secrets redacted. */
  readonly note: (line: string) => void;
  /** Receives routine steps, which matter only while they run or if the work fails. Without it, `note` gets them. */
  readonly onStep?: (line: string) => void;
  /** Receives frequent progress of a backup or restore, and null at its end. Without it, `note` gets occasional lines. */
  readonly onTransfer?: (progress: TransferProgress | null) => void;
  /** Receives the steps of a deploy. */
  readonly progress?: Observer;
}

export interface StreamCall<Item> extends Call {
  /** Receives each item as soon as it is known, with secrets redacted. */
  readonly onItem: (item: Item) => void;
}

export interface ConfirmedCall<Preview> extends Call {
  /** Receives what is about to happen, before anything has changed. The preview is not redacted. */
  readonly onPreview: (preview: Preview) => void;
  /** Called after `onPreview` if the work needs consent. It throws to decline. */
  readonly confirm: () => Promise<void>;
}

/** The reply of a method whose text output or exit code needs more than its JSON contains. */
export interface Detailed<Result, Details> {
  /** The redacted JSON that `-o json` prints. */
  readonly result: Result;
  /** For views in this process. It is neither JSON nor redacted, so never send it to a client. */
  readonly details: Details;
}

export interface StackInput {
  readonly stack: string;
}
