// The vault contract on the embedded vault.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe } from 'vitest';
import { openVault } from '../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { clock, redactor, testVault } from './vault-contract.ts';

describe('the embedded vault', () => {
  testVault(() => {
    const directory = mkdtempSync(join(tmpdir(), 'wlt-vault-'));
    const opened: { close(): void }[] = [];
    return {
      open() {
        const vault = openVault({ directory, clock, redactor, identity: openAgeIdentity({ directory, redactor }) });
        opened.push(vault);
        return vault;
      },
      dispose() {
        for (const vault of opened) vault.close();
        rmSync(directory, { recursive: true });
      },
    };
  });
});
