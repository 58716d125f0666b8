// On a busy machine, WINDLASS_SLOWDOWN stretches the bounds of the judges, and the controller's timeout with them.

export const SLOWDOWN = Number(process.env.WINDLASS_SLOWDOWN || 1);

if (!Number.isInteger(SLOWDOWN) || SLOWDOWN < 1)
  throw new Error(`WINDLASS_SLOWDOWN must be a whole number from 1, not ${process.env.WINDLASS_SLOWDOWN}`);
