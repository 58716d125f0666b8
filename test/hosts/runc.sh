#!/bin/sh
# Takes the place of runc on a test engine. For every container and every exec, runc compiles Docker's seccomp filter for
# three architectures, which is a sixth of the CPU time of a backup or restore. The tests run no 32-bit program, so this
# keeps the same rules for x86-64 alone, and the filter then refuses the other two.
previous=
for argument; do
  [ "$previous" != --bundle ] || sed -i 's/,"SCMP_ARCH_X86","SCMP_ARCH_X32"//' "$argument/config.json"
  previous=$argument
done
PATH=${PATH#*"${0%/*}":}
exec runc "$@"
