// A kit opens with the passphrase that its owner can see, whatever else the passphrase file held.
import { armor, Decrypter, Encrypter } from 'age-encryption';
import { expect, it } from 'vitest';
import { decryptKit, encryptKit } from '../../../src/adapters/vault/kit-file.ts';

const PHRASE = 'seven blue anchors';

const open = (kit, passphrase) => decryptKit(kit, 'kit.age', { askPassphrase: async () => passphrase });

/** Locks a kit as version 0.3.0 did, but with less work for each try. */
async function lockAsReleased(file) {
  const encrypter = new Encrypter();
  encrypter.setScryptWorkFactor(4);
  encrypter.setPassphrase(String(file).replace(/\r?\n$/, ''));
  return armor.encode(await encrypter.encrypt('the kit'));
}

it('writes a kit that plain age opens with the visible passphrase', async () => {
  const decrypter = new Decrypter();
  decrypter.addPassphrase(PHRASE);
  const kit = await encryptKit('the kit', { passphrase: `\ufeff${PHRASE} \r\n` });
  expect(await decrypter.decrypt(armor.decode(kit), 'text')).toBe('the kit');
});

it.each([
  ['a blank last line', `${PHRASE}\n\n`],
  ['two blank last lines with CRLF', `${PHRASE}\r\n\r\n\r\n`],
  ['a blank first line', `\n${PHRASE}\n`],
  ['a space at the end', `${PHRASE} \n`],
  ['a byte-order mark', `\ufeff${PHRASE}\r\n`],
  ['a byte-order mark and a blank line', `\ufeff${PHRASE}\r\n\r\n`],
  ['UTF-16', Buffer.from(`\ufeff${PHRASE}\r\n`, 'utf16le')],
])('opens a released kit whose passphrase file had %s', async (_, file) => {
  const kit = await lockAsReleased(file);
  expect(await open(kit, PHRASE)).toBe('the kit');
  await expect(open(kit, 'seven red anchors')).rejects.toMatchObject({ code: 'KIT_KEY_WRONG' });
});

it('opens a released kit whose passphrase was typed with spaces around it', async () => {
  expect(await open(await lockAsReleased(`  ${PHRASE}  `), `  ${PHRASE}  `)).toBe('the kit');
});
