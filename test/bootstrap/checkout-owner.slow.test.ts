// Tests which folders a bootstrap under sudo gives to the user, and which links it follows.
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { placeFile, placeFolder } from '../../src/adapters/files/saved-files.ts';
import { cloneCheckout } from '../../src/bootstrap/new-host/clone-checkout.ts';
import { describeOpenFolders, prepareFolders } from '../../src/bootstrap/new-host/created-folders.ts';
import { planCheckout } from '../../src/bootstrap/new-host/plan-checkout.ts';
import { assertNoOtherWriter, claimStateDir } from '../../src/bootstrap/new-host/state-claim.ts';
import { getUnfinishedDir } from '../../src/bootstrap/new-host/unfinished.ts';

const USER = 65_534;
let dir: string;
const pathOf = (name: string) => join(dir, name);
const ownerOf = (name: string) => fs.statSync(pathOf(name)).uid;
const describeFile = (name: string) => ({ path: pathOf(name), base64: '', mode: 0o600, uid: USER, gid: USER });

beforeEach(() => {
  dir = fs.mkdtempSync(join(tmpdir(), 'wl-checkout-'));
  fs.chmodSync(dir, 0o755);
  fs.mkdirSync(pathOf('system'));
  vi.stubEnv('SUDO_UID', String(USER));
});
afterEach(() => {
  vi.unstubAllEnvs();
  fs.rmSync(dir, { recursive: true });
});

describe.runIf(process.getuid?.() === 0)('a bootstrap as root', () => {
  it('hands over only the folders that it has created', { timeout: 60_000 }, async () => {
    fs.mkdirSync(pathOf('origin/notes'), { recursive: true });
    fs.writeFileSync(pathOf('origin/notes/compose.yaml'), '');
    for (const args of [['init'], ['add', '.'], ['commit', '-m', 'first']])
      execFileSync('git', ['-C', pathOf('origin'), '-c', 'user.name=a', '-c', 'user.email=a@b', ...args], {
        stdio: 'pipe',
      });
    const source = { url: pathOf('origin'), ref: '', access: {}, stateDir: dir };
    await placeFolder(pathOf('restored/notes'), prepareFolders(dir, describeOpenFolders(pathOf('restored/notes'))));
    for (const name of ['restored', 'new', 'system'])
      await cloneCheckout(await planCheckout(source, pathOf(name)), source);
    for (const name of ['restored', 'restored/notes', 'new', 'new/.git']) expect(ownerOf(name), name).toBe(USER);
    for (const name of ['system', 'system/.git']) expect(ownerOf(name), name).toBe(0);

    const plan = await planCheckout(source, pathOf('swapped'));
    fs.mkdirSync(pathOf('swapped'));
    await expect(cloneCheckout(plan, source)).rejects.toMatchObject({ code: 'CLONE_REFUSED' });
    expect(ownerOf('swapped')).toBe(0);
  });

  it("follows a link of root, and a user's link only to that user's folder", async () => {
    const place = (name: string) => placeFile(describeFile(name), prepareFolders(dir, {}));
    fs.symlinkSync('system', pathOf('link'));
    await place('link/first');
    fs.lchownSync(pathOf('link'), USER, USER);
    await expect(place('link/second/file')).rejects.toMatchObject({ code: 'FILES_FAILED' });
    fs.chownSync(pathOf('system'), USER, USER);
    await place('link/third');
    expect(fs.readdirSync(pathOf('system'))).toEqual(['first', 'third']);
  });

  it("claims no state directory through a user's link", async () => {
    fs.mkdirSync(pathOf('system/scratch/kept'), { recursive: true });
    fs.symlinkSync('system', getUnfinishedDir(dir));
    fs.lchownSync(getUnfinishedDir(dir), USER, USER);
    await expect(claimStateDir(dir, [])).rejects.toMatchObject({ code: 'FILES_FAILED' });
    expect(fs.readdirSync(pathOf('system/scratch'))).toEqual(['kept']);
    (await claimStateDir(pathOf('new/state'), [])).release(true);
    expect(fs.statSync(pathOf('new/state')).mode & 0o777).toBe(0o700);
  });

  it('refuses a state directory whose path anyone but the caller of sudo can change', async () => {
    const claim = async (name: string) => (await claimStateDir(pathOf(name), [])).release(true);
    fs.mkdirSync(pathOf('home'));
    fs.symlinkSync('../system', pathOf('home/link'));
    fs.symlinkSync(pathOf('home/link'), pathOf('indirect'));
    const names = ['home', 'home/state', 'indirect/state'];
    fs.chownSync(pathOf('home'), USER, USER);
    for (const name of names.slice(1)) await claim(name);
    vi.stubEnv('SUDO_UID', undefined);
    for (const name of names) expect(() => assertNoOtherWriter(pathOf(name))).toThrow(`home belongs to user ${USER}`);
    fs.chownSync(pathOf('home'), 0, USER);
    for (const mode of [0o775, 0o757]) {
      fs.chmodSync(pathOf('home'), mode);
      await expect(claim('home/state')).rejects.toThrow('can be written by other users');
    }
    fs.chmodSync(pathOf('home'), 0o1777);
    await claim('home/state');
    expect(() => assertNoOtherWriter(pathOf('home'))).toThrow('can be written by other users');
  });

  it('stays in a folder that is replaced with a link', async () => {
    await placeFile(describeFile('fleet/.env'), async () => {
      fs.renameSync(pathOf('fleet'), pathOf('moved'));
      fs.symlinkSync('system', pathOf('fleet'));
    });
    expect(fs.readdirSync(pathOf('system'))).toEqual([]);
    expect(fs.readdirSync(pathOf('moved'))).toEqual(['.env']);
  });
});
