// Package seccomp turns the seccomp profile of an OCI configuration into a filter for the kernel, without cgo.
//
// The libraries that do so know one architecture and one error number. Docker's profile needs both: it lets 32-bit
// programs run, and answers clone3 with ENOSYS, on which the C library falls back to clone.
package seccomp

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"

	"github.com/elastic/go-seccomp-bpf/arch"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// architecture is an instruction set whose programs a machine can run.
type architecture struct {
	name specs.Arch
	*arch.Info
}

// architectures has the machine's own first.
var architectures = map[string][]architecture{
	"amd64": {{specs.ArchX86_64, arch.X86_64}, {specs.ArchX86, arch.I386}},
	"arm64": {{specs.ArchAARCH64, arch.AARCH64}, {specs.ArchARM, arch.ARM}},
}[runtime.GOARCH]

// Offsets in struct seccomp_data. Both machines are little-endian.
const (
	offsetNumber = 0
	offsetArch   = 4
	offsetArgs   = 16
)

// x32 is set in the numbers of the x32 ABI, which has the architecture of amd64. No filter allows them.
const x32 = 0x40000000

var noSuchCall = bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)}

// Compile returns the filter of a profile, as an array of struct sock_filter. As in runc, names that an architecture
// lacks are left out, and calls that are newer than all of a list of allowed calls fail with ENOSYS.
func Compile(profile *specs.LinuxSeccomp) ([]byte, error) {
	var program []bpf.Instruction
	for i, a := range architectures {
		if i > 0 && !slices.Contains(profile.Architectures, a.name) {
			continue
		}
		calls, err := compileCalls(profile, a)
		if err != nil {
			return nil, err
		}
		program = append(program,
			bpf.LoadAbsolute{Off: offsetArch, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(a.ID), SkipTrue: 1},
			bpf.Jump{Skip: uint32(len(calls))})
		program = append(program, calls...)
	}
	raw, err := bpf.Assemble(append(program, bpf.RetConstant{Val: unix.SECCOMP_RET_KILL_PROCESS}))
	if err != nil {
		return nil, err
	}
	if len(raw) > unix.BPF_MAXINSNS {
		return nil, fmt.Errorf("it takes %d instructions, and Linux allows %d", len(raw), unix.BPF_MAXINSNS)
	}
	return binary.Append(nil, binary.NativeEndian, raw)
}

// compileCalls returns the instructions that decide on the system calls of one architecture.
func compileCalls(profile *specs.LinuxSeccomp, a architecture) ([]bpf.Instruction, error) {
	otherwise, err := result(profile.DefaultAction, profile.DefaultErrnoRet)
	if err != nil {
		return nil, err
	}
	rules, decided := map[int][]bpf.Instruction{0: nil}, map[int]bool{}
	// A rule without conditions ends the decision, so those with conditions come first.
	sorted := slices.SortedStableFunc(slices.Values(profile.Syscalls), func(a, b specs.LinuxSyscall) int {
		return cmp.Compare(min(len(b.Args), 1), min(len(a.Args), 1))
	})
	for _, s := range sorted {
		rule, err := compileRule(s, a.ID&auditArch64 != 0)
		if err != nil {
			return nil, fmt.Errorf("rule for %q: %w", s.Names, err)
		}
		for _, name := range s.Names {
			if n, ok := a.SyscallNames[name]; ok && !decided[n] {
				rules[n] = append(rules[n], rule...)
				decided[n] = len(s.Args) == 0
			}
		}
	}
	var all spans
	for _, n := range slices.Sorted(maps.Keys(rules)) {
		if n > 0 {
			all.extend(uint32(n-1), otherwise)
		}
		if decided[n] {
			all.extend(uint32(n), rules[n]...)
		} else {
			all.extend(uint32(n), append(rules[n], otherwise)...)
		}
	}
	if profile.DefaultAction != specs.ActErrno {
		all.extend(x32-1, otherwise)
	}
	all.extend(math.MaxUint32, noSuchCall)
	return append([]bpf.Instruction{bpf.LoadAbsolute{Off: offsetNumber, Size: 4}}, all.search()...), nil
}

// span is a run of call numbers on which the same instructions decide. It begins after the one before it.
type span struct {
	last   uint32
	decide []bpf.Instruction
}

type spans []span

// extend adds the numbers up to last that have no span yet.
func (all *spans) extend(last uint32, decide ...bpf.Instruction) {
	if n := len(*all); n > 0 {
		switch before := &(*all)[n-1]; {
		case before.last == last:
			return
		case slices.Equal(before.decide, decide):
			before.last = last
			return
		}
	}
	*all = append(*all, span{last, decide})
}

// search returns a binary search for the span of a call's number. The kernel compiles a filter for each health check,
// and runs it once for every number, so it should be short in both respects.
func (all spans) search() []bpf.Instruction {
	if len(all) == 1 {
		return all[0].decide
	}
	middle := len(all) / 2
	border, lower, upper := all[middle-1].last, all[:middle].search(), all[middle:].search()
	jump := []bpf.Instruction{bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: border, SkipTrue: uint8(len(lower))}}
	if len(lower) > math.MaxUint8 {
		jump = []bpf.Instruction{
			bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: border, SkipFalse: 1}, bpf.Jump{Skip: uint32(len(lower))},
		}
	}
	return slices.Concat(jump, lower, upper)
}

// auditArch64 is set in the IDs of architectures with 64 bits.
const auditArch64 = 0x80000000

// compileRule returns instructions that end the filter with the rule's result if the call meets its conditions. As in
// runc, several conditions on one argument are alternatives. wide is set for 64-bit architectures.
func compileRule(s specs.LinuxSyscall, wide bool) (out []bpf.Instruction, err error) {
	ret, err := result(s.Action, s.ErrnoRet)
	if err != nil {
		return nil, err
	}
	alternatives, seen := [][]specs.LinuxSeccompArg{s.Args}, map[uint]bool{}
	for _, arg := range s.Args {
		seen[arg.Index] = true
	}
	if len(seen) < len(s.Args) {
		alternatives = slices.Collect(slices.Chunk(s.Args, 1))
	}
	for _, args := range alternatives {
		rest := []bpf.Instruction{ret}
		for _, arg := range args {
			test, err := compare(arg, wide, uint8(len(rest)))
			if err != nil {
				return nil, err
			}
			rest = append(test, rest...)
		}
		out = append(out, rest...)
	}
	return out, nil
}

// OpLessEqual32 compares an argument of 32 bits, such as a user ID. The rest of its register may hold anything.
const OpLessEqual32 specs.LinuxSeccompOperator = "MESHSWARM_CMP_LE_32"

// compare returns instructions that fall through if an argument meets the condition, and otherwise jump over the next
// skip instructions. A filter compares words of 32 bits: the upper halves decide, unless they are equal.
func compare(arg specs.LinuxSeccompArg, wide bool, skip uint8) ([]bpf.Instruction, error) {
	op, known := map[specs.LinuxSeccompOperator]struct {
		test         bpf.JumpTest
		above, below bool // the result if the argument's upper half is above or below the value's
	}{
		specs.OpEqualTo: {test: bpf.JumpEqual}, specs.OpMaskedEqual: {test: bpf.JumpEqual},
		specs.OpNotEqual:    {bpf.JumpNotEqual, true, true},
		specs.OpGreaterThan: {bpf.JumpGreaterThan, true, false}, specs.OpLessThan: {bpf.JumpLessThan, false, true},
		specs.OpGreaterEqual: {bpf.JumpGreaterOrEqual, true, false},
		specs.OpLessEqual:    {bpf.JumpLessOrEqual, false, true}, OpLessEqual32: {test: bpf.JumpLessOrEqual},
	}[arg.Op]
	if !known || arg.Index > 5 {
		return nil, fmt.Errorf("there is no comparison %q of argument %d", arg.Op, arg.Index)
	}
	mask, value := ^uint64(0), arg.Value
	if arg.Op == specs.OpMaskedEqual {
		mask, value = arg.Value, arg.ValueTwo
	}
	offset := offsetArgs + 8*uint32(arg.Index)
	lower := []bpf.Instruction{
		bpf.LoadAbsolute{Off: offset, Size: 4},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: uint32(mask)},
		bpf.JumpIf{Cond: op.test, Val: uint32(value), SkipFalse: skip},
	}
	if !wide || arg.Op == OpLessEqual32 {
		return lower, nil
	}
	to := map[bool]uint8{true: uint8(len(lower)), false: uint8(len(lower)) + skip}
	return append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: offset + 4, Size: 4},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: uint32(mask >> 32)},
		bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: uint32(value >> 32), SkipTrue: 1 + to[op.above]},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(value >> 32), SkipFalse: to[op.below]},
	}, lower...), nil
}

// result returns the instruction that ends a filter with an action.
func result(action specs.LinuxSeccompAction, errno *uint) (bpf.Instruction, error) {
	data := uint32(unix.EPERM)
	if errno != nil {
		data = uint32(*errno) & unix.SECCOMP_RET_DATA
	}
	value, known := map[specs.LinuxSeccompAction]uint32{
		specs.ActAllow: unix.SECCOMP_RET_ALLOW, specs.ActLog: unix.SECCOMP_RET_LOG,
		specs.ActTrap:  unix.SECCOMP_RET_TRAP,
		specs.ActErrno: unix.SECCOMP_RET_ERRNO | data, specs.ActTrace: unix.SECCOMP_RET_TRACE | data,
		specs.ActKill: unix.SECCOMP_RET_KILL_THREAD, specs.ActKillThread: unix.SECCOMP_RET_KILL_THREAD,
		specs.ActKillProcess: unix.SECCOMP_RET_KILL_PROCESS,
	}[action]
	if !known {
		return nil, fmt.Errorf("the action %q is not supported", action)
	}
	return bpf.RetConstant{Val: value}, nil
}
