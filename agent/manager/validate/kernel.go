package validate

import (
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// This file checks the names of kernel settings. An engine also rejects unknown names, but only when a task starts.

// capabilities are those of capabilities(7).
var capabilities = strings.Fields(`ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN
	DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE
	MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN
	SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG
	WAKE_ALARM`)

var (
	// signals matches the names of Linux's signals that engines know, whatever system the caller runs on.
	signals = lazyregexp.New(`^SIG(ABRT|ALRM|BUS|CHLD|CLD|CONT|FPE|HUP|ILL|INT|IO|IOT|KILL|PIPE|POLL|PROF|PWR|` +
		`QUIT|SEGV|STKFLT|STOP|SYS|TERM|TRAP|TSTP|TTIN|TTOU|URG|USR1|USR2|VTALRM|WINCH|XCPU|XFSZ|` +
		`RTMIN(\+\d+)?|RTMAX(-\d+)?)$`)
	// ownSysctls matches the sysctls that each container has for itself.
	ownSysctls = lazyregexp.New(
		`^(net\.|fs\.mqueue\.|kernel\.(msg(max|mnb|mni)|sem|shm(all|max|mni|_rmid_forced)|domainname)$)`,
	)
)

func validateKernel(c *swarm.ContainerSpec) error {
	for _, name := range slices.Concat(c.CapabilityAdd, c.CapabilityDrop) {
		if !slices.Contains(capabilities, strings.TrimPrefix(strings.ToUpper(name), "CAP_")) {
			return apierr.Invalid("ContainerSpec: unknown capability %q: see capabilities(7) for their names", name)
		}
	}
	if err := validateSignal(c.StopSignal); err != nil {
		return err
	}
	for name := range c.Sysctls {
		if !ownSysctls.MatchString(name) {
			return apierr.Invalid("ContainerSpec: sysctl %s applies to the whole machine, so a container cannot set "+
				"it: set it on the nodes", name)
		}
	}
	for _, u := range c.Ulimits {
		if u == nil {
			return apierr.Invalid("ContainerSpec: an empty ulimit")
		}
		if _, err := units.ParseUlimit(u.String()); err != nil {
			return apierr.Invalid("ContainerSpec: ulimit %s: %w", u.Name, err)
		}
	}
	return nil
}

// validateSignal accepts numbers, and names with and without SIG.
func validateSignal(signal string) error {
	n, err := strconv.Atoi(signal)
	isNumber := err == nil && n > 0 && n <= 64
	if signal == "" || isNumber {
		return nil
	}
	name := "SIG" + strings.TrimPrefix(strings.ToUpper(signal), "SIG")
	if !signals.MatchString(name) {
		return apierr.Invalid("ContainerSpec: unknown stop signal %q: write a name such as SIGTERM", signal)
	}
	return nil
}
