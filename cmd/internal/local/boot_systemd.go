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

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/lib/glob"
)

// unitText is the unit of the packages, for the system and for accounts alike.
//
//go:embed meshswarm.service
var unitText string

const unitName = "meshswarm.service"

// systemd starts the node by a unit: of the system for root, otherwise of the account.
type systemd struct {
	booted bool // the machine runs it (sd_booted(3))
	user   bool
	path   string // of the unit
}

func newSystemd() systemd {
	_, err := os.Stat("/run/systemd/system")
	s := systemd{booted: err == nil, user: !command.IsRoot(), path: "/etc/systemd/system/" + unitName}
	if s.user {
		s.path = filepath.Join(xdg.ConfigHome, "systemd", "user", unitName)
	}
	return s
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
	return s.show(ctx, unitName, "MainPID")["MainPID"] == strconv.Itoa(pid)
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
	text := regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteralString(unitText, "ExecStart="+quoteWords(command, "%%"))
	if err := os.MkdirAll(filepath.Dir(s.path), 0o755); err != nil {
		return err
	}
	if err := writePublicFile(s.path, bootMark+"\n"+text); err != nil {
		return err
	}
	_, err := s.control(ctx, "reenable", unitName)
	return err
}

func (s systemd) off(ctx context.Context) error {
	text, _ := os.ReadFile(s.path)
	own := strings.HasPrefix(string(text), bootMark)
	// Without a reload, a node that runs keeps the unit's settings.
	if s.status(ctx) != "" || (own && s.booted) {
		if _, err := s.control(ctx, "--no-reload", "disable", unitName); err != nil {
			return err
		}
	}
	if own {
		return os.Remove(s.path)
	}
	return nil
}

func (s systemd) status(ctx context.Context) string {
	if links, _ := glob.In(filepath.Dir(s.path), "*.wants/"+unitName); len(links) == 0 {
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
