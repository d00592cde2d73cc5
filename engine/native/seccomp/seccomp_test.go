package seccomp

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	profiles "github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

const (
	allowed = unix.SECCOMP_RET_ALLOW
	denied  = unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)
	unknown = unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)
)

// filter returns what decides on a call as the kernel would.
func filter(t *testing.T, profile *specs.LinuxSeccomp) func(a architecture, number int, args ...uint64) uint32 {
	t.Helper()
	data, err := Compile(profile)
	if err != nil {
		t.Fatal(err)
	}
	raw := make([]bpf.RawInstruction, len(data)/unix.SizeofSockFilter)
	if _, err := binary.Decode(data, binary.NativeEndian, raw); err != nil {
		t.Fatal(err)
	}
	program, _ := bpf.Disassemble(raw)
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	return func(a architecture, number int, args ...uint64) uint32 {
		words := [16]uint32{uint32(number), uint32(a.ID)}
		for i, arg := range args {
			words[4+2*i], words[5+2*i] = uint32(arg), uint32(arg>>32)
		}
		call, _ := binary.Append(nil, binary.BigEndian, words) // the order of this machine, which is for packets
		result, err := vm.Run(call)
		if err != nil {
			t.Fatal(err)
		}
		return uint32(result)
	}
}

func TestDockersProfile(t *testing.T) {
	process := &specs.Process{Capabilities: &specs.LinuxCapabilities{}}
	profile, err := profiles.GetDefaultProfile(&specs.Spec{Process: process})
	if err != nil {
		t.Fatal(err)
	}
	decide := filter(t, profile)
	for _, a := range architectures {
		for _, c := range []struct {
			name string
			arg  uint64
			want uint32
		}{
			{"read", 0, allowed}, {"mount", 0, denied}, {"keyctl", 0, denied}, {"clone3", 0, unknown},
			{"clone", unix.CLONE_VM, allowed}, {"clone", unix.CLONE_NEWUSER, denied},
			{"socket", unix.AF_INET, allowed}, {"socket", unix.AF_INET6, allowed}, {"socket", unix.AF_UNIX, allowed},
			{"socket", unix.AF_NETLINK, allowed}, {"socket", unix.AF_PACKET, allowed},
			{"socket", unix.AF_VSOCK, denied}, {"socket", unix.AF_ALG, denied},
			{"socket", 1<<32 | unix.AF_ALG, denied}, // the kernel ignores the upper half
			{"personality", 0xffffffff, allowed}, {"personality", 0x40000, denied},
		} {
			if got := decide(a, a.SyscallNames[c.name], c.arg); got != c.want {
				t.Errorf("%s: %s(%#x): %#x, want %#x", a.Name, c.name, c.arg, got, c.want)
			}
		}
		const createSocket = 1 // SYS_SOCKET in linux/net.h
		if number, ok := a.SyscallNames["socketcall"]; ok && decide(a, number, createSocket) != allowed {
			t.Errorf("%s: socketcall is refused, so most 32-bit programs have no network", a.Name)
		}
		for name, number := range a.SyscallNames {
			named := slices.IndexFunc(profile.Syscalls, func(s specs.LinuxSyscall) bool {
				return slices.Contains(s.Names, name)
			})
			got := decide(a, number)
			if named < 0 && got == allowed {
				t.Errorf("%s: %s is allowed", a.Name, name)
			}
			if s := profile.Syscalls[max(0, named)]; named >= 0 && s.Args == nil && s.Action == specs.ActAllow &&
				got != allowed {
				t.Errorf("%s: %s: %#x", a.Name, name, got)
			}
		}
		if got := decide(a, 1<<24); got != unknown {
			t.Errorf("%s: a call of the future: %#x", a.Name, got)
		}
	}
}

// A list of forbidden calls cannot be passed by another architecture's numbers.
func TestOtherArchitectures(t *testing.T) {
	decide := filter(t, &specs.LinuxSeccomp{
		DefaultAction: specs.ActAllow, Syscalls: []specs.LinuxSyscall{{Names: []string{"mkdirat"},
			Action: specs.ActErrno}},
	})
	own, other := architectures[0], architectures[1]
	n := own.SyscallNames["mkdirat"]
	got := []uint32{decide(own, n-1), decide(own, n), decide(own, n+1), decide(own, n|x32), decide(other, 1)}
	if want := []uint32{allowed, denied, allowed, unknown, unix.SECCOMP_RET_KILL_PROCESS}; !slices.Equal(got, want) {
		t.Errorf("%#x, want %#x", got, want)
	}
}

// Comparisons of 64 bits are made of halves.
func TestComparisons(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	number := func() uint64 { return random.Uint64N(3)<<32 | random.Uint64N(3) }
	a := architectures[0]
	for op, holds := range map[specs.LinuxSeccompOperator]func(arg, value, two uint64) bool{
		specs.OpEqualTo:      func(arg, value, _ uint64) bool { return arg == value },
		specs.OpNotEqual:     func(arg, value, _ uint64) bool { return arg != value },
		specs.OpLessThan:     func(arg, value, _ uint64) bool { return arg < value },
		specs.OpLessEqual:    func(arg, value, _ uint64) bool { return arg <= value },
		specs.OpGreaterThan:  func(arg, value, _ uint64) bool { return arg > value },
		specs.OpGreaterEqual: func(arg, value, _ uint64) bool { return arg >= value },
		specs.OpMaskedEqual:  func(arg, mask, value uint64) bool { return arg&mask == value },
	} {
		for range 200 {
			x := specs.LinuxSeccompArg{Index: 0, Op: op, Value: number(), ValueTwo: number()}
			y := specs.LinuxSeccompArg{Index: random.UintN(2), Op: op, Value: number(), ValueTwo: number()}
			decide := filter(t, &specs.LinuxSeccomp{DefaultAction: specs.ActErrno, Syscalls: []specs.LinuxSyscall{
				{Names: []string{"read"}, Action: specs.ActAllow, Args: []specs.LinuxSeccompArg{x, y}},
			}})
			args := []uint64{number(), number()}
			first, second := holds(args[0], x.Value, x.ValueTwo), holds(args[y.Index], y.Value, y.ValueTwo)
			want := (first && second) || (y.Index == 0 && (first || second))
			if got := decide(a, a.SyscallNames["read"], args...) == allowed; got != want {
				t.Fatalf("%+v and %+v with %#x: allowed: %t", x, y, args, got)
			}
		}
	}
}

// Whatever the shape of the search, each call gets the result of the first rule that names it.
func TestRandomProfiles(t *testing.T) {
	own, random := architectures[0], rand.New(rand.NewPCG(1, 2))
	names := slices.Sorted(maps.Keys(own.SyscallNames))
	for range 50 {
		profile, want := &specs.LinuxSeccomp{DefaultAction: specs.ActAllow}, map[int]uint32{}
		for range random.IntN(2 * len(names)) { // enough for jumps beyond 255 instructions
			name, errno := names[random.IntN(len(names))], random.UintN(3)
			profile.Syscalls = append(profile.Syscalls,
				specs.LinuxSyscall{Names: []string{name}, Action: specs.ActErrno, ErrnoRet: &errno})
			want[own.SyscallNames[name]] = cmp.Or(want[own.SyscallNames[name]], unix.SECCOMP_RET_ERRNO|uint32(errno))
		}
		decide := filter(t, profile)
		for number := range 600 {
			if got := decide(own, number); got != cmp.Or(want[number], allowed) {
				t.Fatalf("%d rules, call %d: %#x, want %#x", len(profile.Syscalls), number, got, want[number])
			}
		}
	}
}

func TestBadProfiles(t *testing.T) {
	for want, rule := range map[string]specs.LinuxSyscall{
		`"SCMP_ACT_NOTIFY" is not supported`: {Action: specs.ActNotify},
		"of argument 6": {
			Action: specs.ActLog, Args: []specs.LinuxSeccompArg{{Index: 6, Op: specs.OpEqualTo}},
		},
		"Linux allows 4096": {
			Action: specs.ActLog, Names: slices.Repeat([]string{"read"}, 5000),
			Args: []specs.LinuxSeccompArg{{Op: specs.OpEqualTo}},
		},
	} {
		_, err := Compile(&specs.LinuxSeccomp{DefaultAction: specs.ActAllow, Syscalls: []specs.LinuxSyscall{rule}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
