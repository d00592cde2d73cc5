package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/account"
	"github.com/meshswarm/meshswarm/state"
)

// What the steps for root are for.
const (
	forNative    = "containers at native speed"
	forImages    = "images that the machine's AppArmor profiles leave alone"
	forPorts     = "ports 80 and 443"
	forLinger    = "a node that systemd starts, and keeps after a logout"
	forStopTime  = "time to stop at a shutdown"
	forLimits    = "limits on CPU, memory and processes"
	forRealUsers = "real users in containers"
)

// RootSteps returns what root has to do once for the node of a data directory: `node add --sudo` runs these steps, and
// doctor prints them. found are doctor's other findings. A node with noTasks needs fewer.
func RootSteps(ctx context.Context, found []api.Finding, dataDir string, noTasks bool) []enroll.RootStep {
	steps := slices.Concat(findingSteps(found, noTasks), systemdSteps(ctx))
	if usesBuiltin(found) && !noTasks {
		steps = append(steps, uidmapStep(dataDir)...)
	}
	return steps
}

// usesBuiltin reports whether doctor has found the built-in engine, or no engine that works.
func usesBuiltin(found []api.Finding) bool {
	return slices.ContainsFunc(found, func(f api.Finding) bool {
		return f.Check == "runtime" || (f.Check == "engine" && f.State == api.FindingBroken)
	})
}

// findingSteps picks the fixes among doctor's findings that a node needs: low ports for its sites, and user namespaces
// and their AppArmor profile if it runs tasks on the built-in engine.
func findingSteps(found []api.Finding, noTasks bool) (steps []enroll.RootStep) {
	purposes := map[string]string{"published ports": forPorts}
	if usesBuiltin(found) && !noTasks {
		purposes["user namespaces"] = forNative
		purposes[appArmorCheck] = forImages
	}
	for _, f := range found {
		step := enroll.RootStep{For: purposes[f.Check], Command: f.Fix}
		if step.For != "" && f.ForRoot && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	return steps
}

// withLowPorts adds the step that allows the swarm's lowest published port, if the machine allows only ports from first
// on, and the step for sites would not do.
func withLowPorts(steps []enroll.RootStep, lowest, first uint32) []enroll.RootStep {
	if lowest == 0 || lowest >= min(first, 80) {
		return steps
	}

	steps = slices.DeleteFunc(steps, func(s enroll.RootStep) bool { return s.For == forPorts })
	step := enroll.RootStep{For: fmt.Sprintf("ports from %d on", lowest), Command: state.AllowPorts(lowest)}
	return slices.Insert(steps, 0, step)
}

// firstUnprivilegedPort returns the lowest port that all accounts may open, or 0 if the kernel does not say.
func firstUnprivilegedPort() uint32 {
	text, _ := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	first, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 16)
	return uint32(first)
}

// systemdSteps returns the steps for what the account's own systemd lacks: lingering, time to stop, and delegated
// control groups.
func systemdSteps(ctx context.Context) []enroll.RootStep {
	s := newSystemd()
	if !s.booted || !s.user {
		return nil
	}
	me := account.Current()
	properties := systemd{}.show(ctx, managerUnit(me), "ActiveState", "TimeoutStopUSec", "DelegateControllers")
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err != nil { // version 1 cannot be delegated
		delete(properties, "DelegateControllers")
	}
	steps := dropInStep(me, properties)
	if !s.lingers(ctx) {
		steps = append(steps, enroll.RootStep{For: forLinger, Command: "sudo loginctl enable-linger " + me.Uid})
	}
	return steps
}

// managerUnit is the service that runs an account's systemd.
func managerUnit(account *user.User) string { return "user@" + account.Uid + ".service" }

// dropInPath returns the file with our settings for managerUnit. Drop-ins apply in the order of their names, whatever
// their directory, and Ubuntu's is timeout.conf.
func dropInPath(account *user.User) string {
	return "/etc/systemd/system/" + managerUnit(account) + ".d/zz-meshswarm.conf"
}

// dropInStep returns the step that adds the settings which managerUnit lacks, given its properties.
func dropInStep(account *user.User, properties map[string]string) []enroll.RootStep {
	var settings, purposes []string
	if d := stopTimeout(properties); d != 0 && d < fullStopTime {
		settings = append(settings, "TimeoutStopSec=15min")
		purposes = append(purposes, forStopTime)
	}
	delegated, known := properties["DelegateControllers"]
	lacksLimits := known && len(MissingControllers(delegated)) > 0
	if lacksLimits {
		settings = append(settings, "'Delegate=cpu memory pids'")
		purposes = append(purposes, forLimits)
	}
	if len(settings) == 0 {
		return nil
	}

	path := dropInPath(account)
	commands := []string{
		"sudo mkdir -p /etc/systemd/system/" + managerUnit(account) + ".d",
		fmt.Sprintf(`printf '%%s\n' '[Service]' %s | sudo tee -a %s`, strings.Join(settings, " "), path),
		"sudo systemctl daemon-reload",
	}
	if lacksLimits && properties["ActiveState"] == "active" { // it looks for its controllers only when it starts
		commands = append(commands, fmt.Sprintf(
			"sudo runuser -u %s -- env XDG_RUNTIME_DIR=/run/user/%s systemctl --user daemon-reexec",
			output.ShellWord(account.Username), account.Uid))
	}
	return []enroll.RootStep{{For: strings.Join(purposes, ", and "), Command: strings.Join(commands, " && ")}}
}

// MissingControllers returns the controllers that the limits of tasks need, and that a list of controllers lacks.
func MissingControllers(list string) []string {
	present := strings.Fields(list)
	isPresent := func(controller string) bool { return slices.Contains(present, controller) }
	return slices.DeleteFunc([]string{"cpu", "memory", "pids"}, isPresent)
}

// uidmapStep returns the step that installs newuidmap, which lets the account use its range of user IDs. Only Debian's
// family lacks it. A node that has run keeps its emulated users, because real ones would change the owners of its data.
func uidmapStep(dataDir string) []enroll.RootStep {
	if _, err := nodelock.LastOwner(dataDir); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if isInstalled("newuidmap") || !isInstalled("apt-get") {
		return nil
	}
	if ids, _ := userns.Range(); command.IsRoot() || ids.Single() { // its error is about newuidmap
		return nil
	}
	return []enroll.RootStep{{
		For:     forRealUsers,
		Command: "sudo apt-get update -qq && sudo apt-get install -y -o DPkg::Lock::Timeout=60 uidmap",
	}}
}

func isInstalled(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// rootLeftovers returns what the steps for root have left on this machine, each with the command that removes it.
func rootLeftovers(root fs.FS, account *user.User) (left []string) {
	exists := func(path string) bool {
		_, err := fs.Stat(root, strings.TrimPrefix(path, "/"))
		return err == nil
	}
	for _, file := range []struct{ path, purpose string }{
		{dropInPath(account), "the account's time to stop, and its limits"},
		{"/etc/sysctl.d/60-meshswarm-ports.conf", "low ports for all accounts"},
		{usernsSettings, "user namespaces for all accounts"},
		{programProfileFile, "the AppArmor profile"},
		{taskProfileFile, "the AppArmor profile of tasks"},
	} {
		if exists(file.path) {
			left = append(left, file.purpose+": sudo rm "+file.path)
		}
	}
	if exists("/var/lib/systemd/linger/" + account.Username) {
		left = append(left, "lingering: sudo loginctl disable-linger "+account.Uid)
	}
	return left
}

// printRootLeftovers names the machine's settings that `uninstall` does not undo.
func printRootLeftovers(p *command.Program) {
	if left := rootLeftovers(os.DirFS("/"), account.Current()); len(left) > 0 {
		fmt.Fprintf(p.Out, "These settings of the machine stay. To undo them, run these commands and reboot:\n  %s\n",
			strings.Join(left, "\n  "))
		fmt.Fprintln(p.Out, "The package uidmap and firewall rules also stay, if `node add --sudo` has added them.")
	}
}
