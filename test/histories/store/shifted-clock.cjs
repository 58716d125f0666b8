// Preloaded into the program to move its clock. restic and Docker keep the machine's time.
const readTime = Date.now;
const shiftMs = Number(process.env.CLOCK_SHIFT_MS);

Date.now = () => readTime() + shiftMs;
globalThis.Date = new Proxy(Date, {
  construct: (target, args, newTarget) => Reflect.construct(target, args.length > 0 ? args : [target.now()], newTarget),
});
