// Makes the file calls for some paths hang as on a lost network share: each keeps a real thread, which waits to open a
// named pipe. A synchronous call would stop the whole test, so it is only recorded.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { ignoreFileCall } from './real-work.ts';

const CALLS = ['access', 'lstat', 'open', 'opendir', 'readFile', 'readdir', 'realpath', 'stat'];

/** Hangs the paths that start with `prefix`. `pipe` is created. */
export function hangDisk(prefix: string, pipe: string) {
  execFileSync('mkfifo', [pipe]);
  const { open } = fs.promises;
  const synchronous: string[] = [];
  const waits: Promise<void>[] = [];
  const restores: (() => void)[] = [];
  const patch = (module: object, name: string, onHung: (call: () => unknown) => unknown): void => {
    const original = Reflect.get(module, name);
    const patched = (...args: unknown[]) =>
      String(args[0]).startsWith(prefix) ? onHung(() => original(...args)) : original(...args);
    Reflect.set(module, name, Object.assign(patched, original));
    restores.push(() => Reflect.set(module, name, original));
  };
  for (const name of CALLS)
    patch(fs.promises, name, (call) => {
      const wait = ignoreFileCall(open(pipe, 'r')).then((handle) => handle.close());
      waits.push(wait);
      return wait.then(call);
    });
  for (const name of [...CALLS, 'exists'])
    patch(fs, `${name}Sync`, (call) => {
      synchronous.push(name);
      return call();
    });
  syncBuiltinESMExports();
  return {
    synchronous,
    async answer(): Promise<void> {
      for (const restore of restores.splice(0)) restore();
      syncBuiltinESMExports();
      const writer = fs.openSync(pipe, 'r+');
      await Promise.all(waits);
      fs.closeSync(writer);
    },
  };
}
