package local

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// cron starts the node by a line in the account's crontab.
type cron struct{}

// read returns the crontab's line that starts the node, and all its other lines.
func (cron) read(ctx context.Context) (own, others string, err error) {
	table, err := runTool(ctx, "", "crontab", "-l")
	if err != nil && saysNoCrontab(table) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	for line := range strings.Lines(table) {
		line = strings.TrimSuffix(line, "\n")
		if strings.HasSuffix(line, bootMark) {
			own = line
		} else {
			others += line + "\n"
		}
	}
	return own, others, nil
}

// saysNoCrontab reports whether `crontab -l` complains that the account has no table yet. Only the message
// distinguishes that case from a table that cannot be read, which must not be replaced.
func saysNoCrontab(complaint string) bool {
	return strings.Contains(complaint, "no crontab for") || strings.Contains(complaint, "No such file")
}

func (c cron) on(ctx context.Context, command []string) error {
	_, others, err := c.read(ctx)
	if err != nil {
		return fmt.Errorf("cron: %w: %w: install it, or have root allow this account to use it", errNoStarter, err)
	}
	line := "@reboot " + quoteWords(command, `\%`) + " --detach >/dev/null " + bootMark + "\n"
	_, err = runTool(ctx, others+line, "crontab", "-")
	return err
}

func (c cron) off(ctx context.Context) (err error) {
	switch own, others, _ := c.read(ctx); { // an account that cannot use cron has no line
	case own != "" && others == "":
		_, err = runTool(ctx, "", "crontab", "-r")
	case own != "":
		_, err = runTool(ctx, others, "crontab", "-")
	}
	return err
}

func (c cron) status(ctx context.Context) string {
	if own, _, _ := c.read(ctx); own != "" {
		return "the node starts at boot, by cron, which does not start it again after a crash\n    " +
			strings.TrimSuffix(own, " "+bootMark)
	}
	return ""
}

// cronMayRun reports false only if it is certain that no cron daemon runs. proc is the path of /proc. The crontab
// command succeeds even without a daemon, so it proves nothing.
func cronMayRun(ctx context.Context, s systemd, proc string) bool {
	if _, err := os.ReadFile(proc + "/1/comm"); err != nil { // those of other accounts are hidden
		return true
	}
	names, _ := filepath.Glob(proc + "/[0-9]*/comm")
	for _, path := range names {
		if name, _ := os.ReadFile(path); strings.HasSuffix(strings.TrimRight(string(name), "d\n"), "cron") {
			return true
		}
	}
	if !s.booted {
		return false
	}
	_, err := runTool(ctx, "", "systemctl", "--quiet", "is-active", "cron.target") // systemd-cron has no daemon
	return err == nil
}
