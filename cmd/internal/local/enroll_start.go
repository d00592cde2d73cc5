package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/internal/account"
)

// errLogout refuses a node that would end with the login that has started it.
var errLogout = errors.New("systemd would kill its node at the logout (KillUserProcesses): allow the account to " +
	"linger, and run this command again")

// startNode makes the node run with its flags, now and after each boot. runs says that it is running already. A new
// node starts without a swarm, because it may have to restart in its unit, and a manager of a locked swarm would then
// need the key.
func (e *enrolment) startNode(ctx context.Context, runs bool) (err error) {
	if err := e.install(); err != nil {
		return fmt.Errorf("install the binary: %w", err)
	}
	s := newSystemd()
	if runs {
		err = e.applyFlags(ctx, s)
	} else {
		if _, err := os.Stat(e.o.DataDir); err != nil { // an existing node keeps its setting
			adoptLoginProxy(ctx)
		}
		if e.o.Socket == command.DefaultSocket() && logoutWarning(e.o.Socket) != "" {
			e.o.Socket = command.HomeSocket()
		}
		if !nodelock.FindHome().IsRegistered() {
			e.undo = append(e.undo, func() error { return leaveHome(e.program) })
		}
		_, isNew := os.Stat(e.o.DataDir)
		e.undo = append(e.undo, func() error { return e.stopNode(context.WithoutCancel(ctx), isNew != nil) })
		err = e.up(ctx, e.Up)
	}
	if err != nil {
		return err
	}
	if bootStatus(ctx) == "" {
		e.undo = append(e.undo, func() error { return bootOff(context.WithoutCancel(ctx), starters()) })
	}
	if _, err := e.command(ctx, "boot", "on", "--data-dir", e.o.DataDir); err != nil {
		e.NoBoot = whyNoBoot(ctx, s, err)
	} else if !cronMayRun(ctx, s, "/proc") && (cron{}).status(ctx) != "" {
		e.NoBoot = "only cron would start it, and no cron daemon runs: enable that, and run this command again"
	} else if why := s.whyNoEngineAtBoot(ctx, e.o.DataDir); why != "" {
		e.NoBoot = fmt.Sprintf("only cron would start it, and %s: run this command again with --sudo, or after root "+
			"has run `loginctl enable-linger %d`", why, os.Getuid())
	}
	if err := e.moveToUnit(ctx, s); err != nil {
		return err
	}
	if !runs && !s.startsAtBoot(ctx) && s.killsAtLogout(ctx) {
		return errLogout
	}
	return nil
}

// up starts the node, and passes on what `up` says about its runtime.
func (e *enrolment) up(ctx context.Context, flags []string) error {
	out, err := e.command(ctx,
		slices.Concat([]string{"up", "--detach", "--no-swarm"}, flags, []string{"--socket", e.o.Socket})...)
	if err == nil {
		greeting, _, _ := strings.Cut(string(out), "\n\n")
		e.Runtime = strings.FieldsFunc(greeting, func(c rune) bool { return c == '\n' })
		e.Runtime = e.Runtime[min(1, len(e.Runtime)):] // the first line is about the membership
	}
	return err
}

// applyFlags restarts a running node if the request has other flags than its last start. The tasks keep running. If
// the node does not start with the new flags, it gets the old ones back.
func (e *enrolment) applyFlags(ctx context.Context, s systemd) error {
	if len(e.Up) == 0 {
		return nil
	}
	cfg := e.o.Config
	cfg.Program = e.o.programFlags()
	old, whole, _, err := cfg.Complete()
	if err != nil {
		return err
	}
	next := old
	next.Remember(whole)
	if reflect.DeepEqual(next.Flags, old.Flags) && next.Program.LogLevel == old.Program.LogLevel {
		return nil
	}
	last, err := nodelock.LastOwner(e.o.DataDir)
	switch {
	case err != nil:
		return err
	case agent.ReadLastMembership(e.o.DataDir).Locked:
		return errors.New("other flags need a restart, which would lock this manager: restart it there, or turn " +
			"--autolock off meanwhile")
	case s.killsAtLogout(ctx) && !s.lingers(ctx):
		return errLogout
	}
	ctx = context.WithoutCancel(ctx) // the node must not stay down
	if err := terminate(ctx, last); err != nil {
		return err
	}
	if err = e.up(ctx, e.Up); err == nil {
		e.Restarted = true
		return nil
	}
	again := e.up(ctx, []string{"--data-dir", e.o.DataDir})
	if again == nil {
		again = e.moveToUnit(ctx, s)
	}
	if again != nil {
		return fmt.Errorf("%w; with its old flags it does not start either: %w", err, again)
	}
	return fmt.Errorf("%w; it runs with its old flags", err)
}

// moveToUnit restarts the node under systemd, unless it runs there already. If it cannot, that is only a note.
func (e *enrolment) moveToUnit(ctx context.Context, s systemd) error {
	_, err := moveToUnit(ctx, s, e.program, e.o.DataDir)
	if node, _ := nodelock.LastOwner(e.o.DataDir); node.Runs(ctx) { // its socket may have changed with the move
		e.o.Socket = node.Socket
	}
	if errors.Is(err, errStays) {
		e.Notes = append(e.Notes, err.Error())
		return nil
	}
	return err
}

// whyNoBoot turns an error of `boot on`, which lists everything that it has tried, into one cause and its remedy.
func whyNoBoot(ctx context.Context, s systemd, err error) string {
	switch _, _, noCron := (cron{}).read(ctx); {
	case noCron != nil && !s.booted:
		return "the machine has no systemd, and the account cannot use cron: install cron, and run this command again"
	case noCron != nil && !s.lingers(ctx):
		return fmt.Sprintf("the account may use neither lingering nor cron: run this command again with --sudo, or "+
			"after root has run `loginctl enable-linger %d`", os.Getuid())
	}
	return err.Error()
}

// killsAtLogout reports whether systemd kills the processes of this account's logins when those end.
func (s systemd) killsAtLogout(ctx context.Context) bool {
	if !s.booted {
		return false
	}
	settings, err := runTool(ctx, "", "loginctl", "show-session") // without a session, those of logind itself
	return err == nil && kills(settings, account.Current().Username)
}

// kills reports whether these settings of logind kill an account's processes at logout, as logind.conf(5) describes.
func kills(settings, account string) bool {
	values := map[string][]string{}
	for line := range strings.Lines(settings) {
		key, value, _ := strings.Cut(line, "=")
		values[key] = strings.Fields(value)
	}
	spared, only := values["KillExcludeUsers"], values["KillOnlyUsers"]
	switch {
	case slices.Contains(spared, account), len(spared) == 0 && account == "root":
		return false
	case len(only) > 0:
		return slices.Contains(only, account)
	}
	return slices.Contains(values["KillUserProcesses"], "yes")
}

// stopNode stops a node that has not joined, and removes it if it is new.
func (e *enrolment) stopNode(ctx context.Context, isNew bool) error {
	last, err := nodelock.LastOwner(e.o.DataDir)
	switch {
	case isNew && err != nil: // only its log is there
		return os.RemoveAll(e.o.DataDir)
	case isNew:
		return removeNode(ctx, e.quiet, e.o.DataDir, last, removal{volumes: true})
	case last.Runs(ctx):
		return unix.Kill(last.PID, unix.SIGTERM)
	}
	return nil
}
