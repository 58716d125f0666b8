// Defines the error that signature parsers and checks throw. `verifyObjectSignature` turns it into a verdict.

import type { RefusalCode } from './signature-reasons.ts';

export class Refusal extends Error {
  readonly code: RefusalCode;

  /** `detail` is for display only. Code must branch on `code`. */
  constructor(code: RefusalCode, detail = '') {
    super(detail);
    this.name = 'Refusal';
    this.code = code;
  }
}

/** Quotes untrusted text for a message, as at most 80 printable ASCII characters. */
export function quote(text: string): string {
  const shown = text.length > 80 ? `${text.slice(0, 77)}...` : text;
  return JSON.stringify(shown).replace(/[^ -~]/g, '?');
}
