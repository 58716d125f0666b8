// Converts a fault to JSON for a remote CLI, and back.
import { Fault, type FaultCode, type FaultData } from '../../core/fault.ts';

export interface FaultJson {
  readonly code: string;
  readonly message: string;
  readonly help: string;
  readonly data?: FaultData;
}

/** Keeps the controller's help, because the controller may be newer and use a code that this version lacks. */
class RemoteFault extends Fault {
  readonly #help: string;

  constructor({ code, message, help, data = {} }: FaultJson) {
    super(code as FaultCode, message, { data });
    this.#help = help;
  }

  override get help(): string {
    return this.#help;
  }
}

export const encodeFault = ({ code, message, help, data }: Fault): FaultJson => ({ code, message, help, data });

export const decodeFault = (json: FaultJson): Fault => new RemoteFault(json);
