// With the race detector, gVisor's filter allows every futex call.

//go:build !race

package gofer

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/bpf"
	"gvisor.dev/gvisor/pkg/seccomp"
	filterconfig "gvisor.dev/gvisor/runsc/gofer/fs/filter/config"
)

// The C library's locks pass four arguments to futex, so the filter sees arbitrary values as the other two.
//
//test:tags unraced
func TestFilterAllowsLocksOfLibc(t *testing.T) {
	const arbitrary = 0x7f00_1234_5678
	servers := map[string]seccomp.SyscallRules{
		"gVisor's server":    (&Extension{}).SeccompRules(),
		"recorded owners":    (&Extension{server: newServer(Config{})}).SeccompRules(),
		"without namespaces": extraRules(),
	}
	operations := []struct {
		name    string
		code    uint64
		allowed bool
	}{
		{"wait", linux.FUTEX_WAIT, true},
		{"wake", linux.FUTEX_WAKE, true},
		{"requeue", linux.FUTEX_REQUEUE, false},
		{"lock with priority inheritance", linux.FUTEX_LOCK_PI, false},
	}
	for name, rules := range servers {
		program := compileFilter(rules)
		for _, operation := range operations {
			call := linux.SeccompData{
				Nr:   unix.SYS_FUTEX,
				Arch: seccomp.LINUX_AUDIT_ARCH,
				Args: [6]uint64{arbitrary, operation.code | linux.FUTEX_PRIVATE_FLAG, 2, 0, arbitrary, arbitrary},
			}
			if got := allows(program, call); got != operation.allowed {
				t.Errorf("%s, %s: allowed is %t, want %t", name, operation.name, got, operation.allowed)
			}
		}
	}
}

// compileFilter returns the filter of a gofer that is built with cgo.
func compileFilter(extra seccomp.SyscallRules) bpf.Program {
	allow, deny := filterconfig.Rules(filterconfig.Options{CgoEnabled: true, ExtraRules: []seccomp.SyscallRules{extra}})
	program := seccomp.Program{RuleSets: []seccomp.RuleSet{{Rules: deny}, {Rules: allow, Action: seccomp.Allow}}}
	code, _, err := program.Build()
	check(err)
	return must(bpf.Compile(code, false))
}

func allows(program bpf.Program, call linux.SeccompData) bool {
	input := must(binary.Append(nil, binary.NativeEndian, call))
	action := must(bpf.Exec[bpf.NativeEndian](program, input))
	return linux.BPFAction(action) == linux.SECCOMP_RET_ALLOW
}
