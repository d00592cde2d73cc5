package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
)

// prepareMachine runs doctor, and finds the steps that need root. It runs them with --sudo, and otherwise reports them.
// A broken finding is an error only if no node has run here yet (isNew): for an existing node it may just mean that the
// node is stopped.
func (e *enrolment) prepareMachine(ctx context.Context, isNew bool) error {
	found, err := e.doctor(ctx)
	if err != nil {
		return err
	}
	noTasks := e.o.Availability == swarm.NodeAvailabilityDrain
	if s := newSystemd(); s.booted && !s.lingers(ctx) {
		_, _ = runTool(ctx, "", "loginctl", "--no-ask-password", "enable-linger") // or it becomes a step for root
	}
	steps := slices.Concat(RootSteps(ctx, found, e.o.DataDir, noTasks), e.firewallStep(ctx))
	if !command.IsRoot() {
		steps = withLowPorts(steps, e.LowestPort, firstUnprivilegedPort())
	}
	if !e.Sudo {
		e.ForRoot = steps
	} else if len(steps) > 0 {
		for _, f := range found { // it says what the step changes about the machine's hardening
			if slices.Contains(steps, enroll.RootStep{For: forNative, Command: f.Fix}) {
				e.Notes = append(e.Notes, f.Check+": "+f.Found)
			}
		}
		if err := e.runRootSteps(ctx, steps); err != nil {
			return err
		}
		if found, err = e.doctor(ctx); err != nil {
			return err
		}
	}
	choseRuntime := e.o.OCIRuntime != "" || e.o.Runtime != ""
	for _, f := range found {
		text := strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", f.Check, f.Found, f.Fix), ": ")
		forTasks := f.Check == "engine" || f.Check == "runtime"
		switch {
		case forTasks && (noTasks || choseRuntime): // doctor does not know these flags
		case f.State == api.FindingBroken && isNew:
			// The other steps would not help.
			e.ForRoot = slices.DeleteFunc(e.ForRoot, func(s enroll.RootStep) bool { return s.For != forNative })
			if forTasks {
				text = "it cannot run tasks: " + text + orNoTasks
			}
			return errors.New(text)
		case f.State != api.FindingOK && f.Check == "disk":
			e.Notes = append(e.Notes, text)
		}
	}
	return nil
}

// doctor runs `meshswarm doctor` in a new process, because a new AppArmor profile does not apply to running ones.
func (e *enrolment) doctor(ctx context.Context) (found []api.Finding, err error) {
	out, err := e.command(ctx, "doctor", "--format=json", "--data-dir="+e.o.DataDir, "--docker-host="+e.o.DockerHost)
	if notJSON := json.Unmarshal(out, &found); notJSON != nil { // it also exits with an error if a finding is broken
		return nil, fmt.Errorf("run doctor: %w", cmp.Or(err, notJSON))
	}
	return found, nil
}

// firewallStep returns the step that opens the node's ports, if ufw or firewalld is on. It does not check whether they
// are open already, because only root could see that.
func (e *enrolment) firewallStep(ctx context.Context) []enroll.RootStep {
	_, control, _ := net.SplitHostPort(e.o.ListenAddr)
	mesh := cmp.Or(uint32(e.o.DataPathPort), e.DataPathPort, config.DefaultDataPathPort)
	ports := []string{cmp.Or(control, command.ControlPort) + "/tcp", fmt.Sprint(mesh, "/udp"), "80/tcp", "443/tcp"}
	step := enroll.RootStep{For: "its firewall, unless these ports are open"}
	if ufw, _ := os.ReadFile("/etc/ufw/ufw.conf"); strings.Contains(string(ufw), "\nENABLED=yes") {
		step.Command = "sudo ufw allow " + strings.Join(ports, " && sudo ufw allow ")
	} else if _, err := runTool(ctx, "", "systemctl", "is-active", "--quiet", "firewalld"); err == nil {
		add := " --add-port=" + strings.Join(ports, " --add-port=")
		step.Command = "sudo firewall-cmd" + add + " && sudo firewall-cmd --permanent" + add
	} else {
		return nil
	}
	return []enroll.RootStep{step}
}

// rootShell runs scripts as root, with sudo's password if it is not empty.
type rootShell string

// run runs a script in a shell of root, where the script's own sudo does nothing. The password goes to sudo's standard
// input.
func (password rootShell) run(ctx context.Context, script string) (string, error) {
	sudo := []string{"sudo", "--stdin", "--prompt=", "--", "sh", "-c"}
	if command.IsRoot() {
		sudo = []string{"sh", "-c"}
	} else if password == "" {
		sudo[1] = "--non-interactive"
	}

	const begin = `PATH=$PATH:/usr/sbin:/sbin; sudo() { "$@"; }; exec </dev/null; `
	return runTool(ctx, string(password)+"\n", append(sudo, begin+script)...)
}

// wantsPassword reports whether sudo's words ask for a password, because it has one exit code for all refusals.
// "authentication" is the word that sudo-rs uses.
func wantsPassword(said string) bool {
	words := strings.ToLower(said)
	return strings.Contains(words, "password") || strings.Contains(words, "authentication")
}

func (e *enrolment) runRootSteps(ctx context.Context, steps []enroll.RootStep) error {
	root := rootShell(e.Password)
	if said, err := root.run(ctx, "true"); err != nil {
		e.AskPassword = wantsPassword(said)
		return fmt.Errorf("--sudo failed (%s): run the command without it to see the steps that need root", said)
	}

	for _, step := range steps {
		// A step runs only if it could be announced to the user.
		if err := writeResult(e.out, enroll.Result{Step: step.Command}); err != nil {
			return err
		}
		said, err := root.run(ctx, step.Command)
		switch {
		case err == nil:
		case step.For == forImages: // most images do not need it
			e.Notes = append(e.Notes, fmt.Sprintf("its AppArmor profiles also apply to programs in images, because "+
				"`%s` has failed: %s", step.Command, said))
		case step.For == forRealUsers: // the machine may have no way to its packages
			e.Notes = append(e.Notes, fmt.Sprintf("its containers get emulated users, because `%s` has failed: %s",
				step.Command, said))
		default:
			return fmt.Errorf("`%s` has failed: %s", step.Command, said)
		}
	}
	return nil
}
