package local

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// profileTimeout limits a login shell, whose profile may wait for something.
const profileTimeout = 10 * time.Second

// adoptLoginProxy gives this process the HTTP proxy of the account's logins, unless it has one. ssh runs a command
// without /etc/profile and ~/.profile, where most machines set it. A shell that fails counts as one without a proxy.
func adoptLoginProxy(ctx context.Context) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy"} {
		if _, isSet := os.LookupEnv(name); isSet {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, profileTimeout)
	defer cancel()
	shell := exec.CommandContext(ctx, cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-l", "-c", "echo; env")
	shell.WaitDelay = time.Second // the profile may start an agent that keeps the output open
	out, _ := shell.Output()
	for line := range strings.Lines(string(out)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch strings.ToUpper(name) {
		case "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY":
			_ = os.Setenv(name, value)
		}
	}
}
