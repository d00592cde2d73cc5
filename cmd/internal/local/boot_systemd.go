package local

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/adrg/xdg"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// unitText is the unit of the packages, for the system and for accounts alike.
//
//go:embed meshswarm.service
var unitText string

// plainUnit is the name of the unit, unless machines share the home directory.
const plainUnit = "meshswarm.service"

// systemd starts the node by a unit: of the system for root, otherwise of the account.
type systemd struct {
	booted bool // the machine runs it (sd_booted(3))
	user   bool
	path   string // of the unit
	label  string // of this machine, if others share the home directory
}

func newSystemd() systemd {
	_, err := os.Stat("/run/systemd/system")
	s := systemd{booted: err == nil, user: !command.IsRoot(), path: "/etc/systemd/system/" + plainUnit}
	if s.user {
		s.path = filepath.Join(xdg.ConfigHome, "systemd", "user", plainUnit)
		s.label = nodelock.FindHome().Label
	}
	return s.withOwnUnit()
}

// withOwnUnit chooses this machine's unit in a shared home. The plain unit stays with the node that it already starts.
func (s systemd) withOwnUnit() systemd {
	if s.label == "" {
		return s
	}
	labelled := s.withUnit("meshswarm-" + s.label + ".service")
	if _, err := os.Stat(labelled.path); err == nil {
		return labelled
	}
	text, _ := os.ReadFile(s.path)
	found := bootDataDir.FindStringSubmatch(unescapePercent.Replace(string(text)))
	if found == nil && s.isEnabled() { // it starts each machine's default node
		return s
	}
	if found != nil {
		if last, err := nodelock.LastOwner(found[1]); err == nil && !last.Elsewhere {
			return s
		}
	}
	return labelled
}

// withUnit returns s for another unit in the same directory.
func (s systemd) withUnit(name string) systemd {
	s.path = filepath.Join(filepath.Dir(s.path), name)
	return s
}

// name returns the name of the unit.
func (s systemd) name() string { return filepath.Base(s.path) }

func (s systemd) isEnabled() bool {
	links, _ := filesystem.Glob(filepath.Dir(s.path), "*.wants/"+s.name())
	return len(links) > 0
}

// text returns the unit for a command. In a shared home, its conditions keep most other machines from starting it, and
// one of them still holds after this machine's name or ID has changed. startedForOtherMachine stops the rest.
func (s systemd) text(command []string) string {
	text := regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteralString(unitText, "ExecStart="+quoteWords(command, "%%"))
	name, err := os.Hostname()
	id := nodelock.SystemID()
	if s.name() != plainUnit && err == nil && id != "" {
		text = strings.Replace(text, "[Unit]\n", "[Unit]\nConditionHost=|"+name+"\nConditionHost=|"+id+"\n", 1)
	}
	return bootMark + "\n" + text
}

func (s systemd) control(ctx context.Context, args ...string) (string, error) {
	if s.user {
		args = append([]string{"--user"}, args...)
	}
	return runTool(ctx, "", append([]string{"systemctl"}, args...)...)
}

// commandLine returns the systemctl command that a user would type for these arguments.
func (s systemd) commandLine(args ...string) string {
	if s.user {
		return "systemctl --user " + strings.Join(args, " ")
	}
	return "systemctl " + strings.Join(args, " ")
}

// show returns properties of a unit, or nil if systemd does not answer.
func (s systemd) show(ctx context.Context, unit string, properties ...string) map[string]string {
	out, err := s.control(ctx, "show", "--property", strings.Join(properties, ","), "--", unit)
	if err != nil {
		return nil
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[key] = value
	}
	return values
}

// runs reports whether a process is the node of the unit.
func (s systemd) runs(ctx context.Context, pid int) bool {
	return s.show(ctx, s.name(), "MainPID")["MainPID"] == strconv.Itoa(pid)
}

// startsAtBoot reports whether the unit is enabled, and runs without a login.
func (s systemd) startsAtBoot(ctx context.Context) bool {
	return s.booted && s.status(ctx) != "" && s.lingers(ctx)
}

// OutdatedUnit returns the path of the unit, and reports whether `boot on` wrote it for a data directory without
// TimeoutStopSec, which gives tasks time to stop at a shutdown.
func OutdatedUnit(dataDir string) (path string, outdated bool) {
	s := newSystemd()
	text, _ := os.ReadFile(s.path)
	return s.path, s.isWrittenFor(dataDir) && !strings.Contains(string(text), "TimeoutStopSec=")
}

// isWrittenFor reports whether `boot on` has written the unit for a data directory.
func (s systemd) isWrittenFor(dataDir string) bool {
	text, _ := os.ReadFile(s.path)
	return strings.HasPrefix(string(text), bootMark) &&
		strings.Contains(string(text), quoteWords([]string{dataDir}, "%%"))
}

// Lingers reports whether this account's systemd runs while nobody is logged in.
func Lingers(ctx context.Context) bool {
	s := newSystemd()
	return s.booted && s.lingers(ctx)
}

// whyNoEngineAtBoot says why the node of a data directory would start without its engine, or returns "". Without
// lingering, a boot does not create the account's runtime directory.
func (s systemd) whyNoEngineAtBoot(ctx context.Context, dataDir string) string {
	engine := config.EngineOf(dataDir)
	inRuntimeDir := strings.HasPrefix(engine, fmt.Sprintf("unix:///run/user/%d/", os.Getuid()))
	if !s.booted || !inRuntimeDir || s.lingers(ctx) {
		return ""
	}
	return "the engine at " + engine + " runs only while you are logged in"
}

// lingers reports whether the units run while nobody is logged in.
func (s systemd) lingers(ctx context.Context) bool {
	if !s.user {
		return true
	}
	out, _ := runTool(ctx, "", "loginctl", "show-user", "--property", "Linger", strconv.Itoa(os.Getuid()))
	return strings.TrimSpace(out) == "Linger=yes"
}

func (s systemd) on(ctx context.Context, command []string) error {
	if !s.booted {
		return fmt.Errorf("systemd: %w: the machine does not run it", errNoStarter)
	}
	if _, err := s.control(ctx, "show-environment"); err != nil {
		return fmt.Errorf("systemd: %w: %w: log in as this account, not by su or sudo", errNoStarter, err)
	}
	if !s.lingers(ctx) {
		if _, err := runTool(ctx, "", "loginctl", "--no-ask-password", "enable-linger"); err != nil {
			return fmt.Errorf("systemd: %w: %w: have root run `loginctl enable-linger %d`", errNoStarter, err,
				os.Getuid())
		}
	}
	if old, err := os.ReadFile(s.path); !errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(string(old), bootMark) {
		return fmt.Errorf("%s was not written by this command: enable it with systemctl, or remove it first", s.path)
	}
	if _, err := os.Stat(s.path); err != nil && s.label != "" && s.name() == plainUnit {
		return fmt.Errorf("the package's unit already starts the default node of each machine with this home "+
			"directory: to choose for each machine, run `%s` first", s.commandLine("disable", plainUnit))
	}
	if err := os.MkdirAll(filepath.Dir(s.path), 0o755); err != nil {
		return err
	}
	if err := writePublicFile(s.path, s.text(command)); err != nil {
		return err
	}
	_, err := s.control(ctx, "reenable", s.name())
	return err
}

func (s systemd) off(ctx context.Context) error {
	text, _ := os.ReadFile(s.path)
	own := strings.HasPrefix(string(text), bootMark)
	// Without a reload, a node that runs keeps the unit's settings.
	if s.status(ctx) != "" || (own && s.booted) {
		if _, err := s.control(ctx, "--no-reload", "disable", s.name()); err != nil {
			return err
		}
	}
	if own {
		return os.Remove(s.path)
	}
	return nil
}

func (s systemd) status(ctx context.Context) string {
	if !s.isEnabled() {
		return ""
	}
	how := "the node starts at boot, by systemd"
	if !s.lingers(ctx) {
		how = "the node starts only when you log in, until you run `loginctl enable-linger`, by systemd"
	}
	if text, err := os.ReadFile(s.path); err == nil {
		how += " (" + s.path + ")\n    " + regexp.MustCompile(`ExecStart=.*`).FindString(string(text))
	}
	return how
}
