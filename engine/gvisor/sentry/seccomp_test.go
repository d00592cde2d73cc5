package sentry

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/bpf"
	"gvisor.dev/gvisor/pkg/seccomp"
	"gvisor.dev/gvisor/runsc/boot/filter"
	filterconfig "gvisor.dev/gvisor/runsc/boot/filter/config"
)

// gVisor finds the filters that were compiled in advance, and they decide like those that it would compile itself.
func TestFilters(t *testing.T) {
	t.Setenv(filtersVariable, "")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, filtersName), []byte(`{"damaged`), 0o600); err != nil {
		t.Fatal(err)
	}
	loadFilters(dir)
	if os.Getenv(filtersVariable) != "" {
		t.Fatal("a damaged file is used")
	}
	if err := InstallFilters(dir); err != nil {
		t.Fatal(err)
	}
	loadFilters(dir)
	if size := len(os.Getenv(filtersVariable)); size > 120<<10 {
		t.Fatalf("%d bytes are too many for a variable: Linux executes nothing with one above 128 KiB", size)
	}
	precompiledPrograms = nil
	loadFilters(t.TempDir()) // as after the sentry has executed itself
	options, err := filterOptions()
	if err != nil || len(options) == 0 {
		t.Fatal(options, err)
	}
	for _, o := range options {
		o.ControllerFD = 17
		found, ok := filter.GetPrecompiled(o.ConfigKey())
		if !ok {
			t.Fatalf("gVisor finds no filter for %s", o.ConfigKey())
		}
		got, err := found.RenderInstructions(o.Vars())
		if err != nil {
			t.Fatal(err)
		}
		allow, deny := filterconfig.Rules(o)
		want, _, err := filterProgram(o, allow, deny).Build()
		if err != nil {
			t.Fatal(err)
		}
		compareFilters(t, got, want)
	}
}

// compareFilters runs two filters on every system call, with the constants of the second as arguments.
func compareFilters(t *testing.T, got, want []bpf.Instruction) {
	t.Helper()
	var programs [2]bpf.Program
	for i, code := range [][]bpf.Instruction{got, want} {
		var err error
		if programs[i], err = bpf.Compile(code, false); err != nil {
			t.Fatal(err)
		}
	}
	random, results := rand.New(rand.NewPCG(1, 1)), map[uint32]bool{}
	for n := range 100_000 {
		call := linux.SeccompData{Nr: int32(n % 500), Arch: seccomp.LINUX_AUDIT_ARCH}
		for i := range call.Args {
			call.Args[i] = uint64(want[random.IntN(len(want))].K)
		}
		in, _ := binary.Append(nil, binary.NativeEndian, call)
		a, errA := bpf.Exec[bpf.NativeEndian](programs[0], in)
		b, errB := bpf.Exec[bpf.NativeEndian](programs[1], in)
		if a != b || errA != nil || errB != nil {
			t.Fatalf("%+v: %#x (%v), want %#x (%v)", call, a, errA, b, errB)
		}
		results[a] = true
	}
	if len(results) < 2 {
		t.Errorf("all calls have the same result: %v", results)
	}
}
