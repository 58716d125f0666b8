// The commands that lead from a checkout to a protected fleet. `init`, `setup` and `protect` each print the part that
// is still to do, in the order of the README.
export const NEXT_STEPS = {
  takeOver: 'sudo windlass setup     # shows the plan, takes them over and starts the service',
  protect: 'sudo windlass protect   # finds the data, and proposes backups and rehearsals',
  backUp: 'sudo windlass setup     # pushes, then takes and tests the first backups',
} as const;
