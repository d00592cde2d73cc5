// Package dashboard is the command that serves cmd/internal/dashboard/server, and runs the page's actions as commands.
package dashboard

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard/server"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/stack"
)

// Command is `dashboard`.
func Command(p *command.Program) *cli.Command {
	var port uint64
	var noBrowser bool
	return &cli.Command{
		Name: "dashboard", Usage: "Show the swarm in the browser",
		Description: "The page is served on 127.0.0.1 of this machine while the command runs, and can do anything " +
			"that the command line can do with\n" +
			"the same --host. Each link works once: press Enter for a new link to open another tab.",
		Flags: []cli.Flag{
			flags.Bool(&noBrowser, "no-browser", "Only print the link"),
			flags.Uint(&port, "port", "Port on 127.0.0.1 (default: a free one)"),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			// Browsers leave port 80 out of Host and Origin.
			if port > 65535 || port == 80 {
				return command.UsageError(c.Command.HelpName,
					"invalid --port %d: choose a port up to 65535, other than 80",
					port)
			}
			return serve(c.Context, p, port, !noBrowser)
		},
	}
}

func serve(ctx context.Context, p *command.Program, port uint64, open bool) error {
	managers, err := p.Managers()
	if err != nil {
		return err
	}
	if managers, err = answeringFirst(ctx, managers); err != nil {
		return err
	}
	listener, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return fmt.Errorf("%w: name another --port, or none", err)
	}
	defer listener.Close()
	srv, err := server.New(server.Config{
		Managers: managers,
		Commands: newPageCommands(p, managers),
		Listener: listener,
	})
	if err != nil {
		return err
	}
	browser := ""
	if _, seen := opener(runtime.GOOS, os.Getenv); open && seen {
		if browser, err = os.MkdirTemp("", "meshswarm-dashboard-"); err != nil {
			return fmt.Errorf("prepare the browser's start: %w: --no-browser only prints the link", err)
		}
		defer os.RemoveAll(browser)
	}
	offer := func() {
		link := srv.Link()
		fmt.Fprintln(p.Out, link)
		if browser == "" {
			return
		}
		if err := openBrowser(browser, link); err != nil {
			fmt.Fprintf(p.Err, "note: open the link yourself: %v\n", err)
		}
	}
	fmt.Fprintln(p.Err, "This link opens the dashboard once. Press Enter for a new one, Ctrl-C to end.")
	offer()
	allowBackground()
	go func() { // ends with the process: nothing else can interrupt the read of a terminal
		for lines := bufio.NewScanner(p.In); lines.Scan(); {
			offer()
		}
	}()
	return srv.Run(ctx)
}

// answeringFirst returns the managers, beginning with one that answers.
func answeringFirst(ctx context.Context, managers []*client.Client) (_ []*client.Client, err error) {
	for i, m := range managers {
		if err = stack.NeedsManager(ctx, m); err == nil {
			return append(managers[i:], managers[:i]...), nil
		}
	}
	return nil, err
}

// opener returns the command that opens a file in the browser on an operating system, and whether the user can see that
// machine's screen.
func opener(system string, getenv func(string) string) (words []string, seen bool) {
	switch system {
	case "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}, getenv("SSH_CONNECTION") == ""
	case "darwin":
		return []string{"open"}, getenv("SSH_CONNECTION") == ""
	}
	return []string{"xdg-open"}, getenv("DISPLAY") != "" || getenv("WAYLAND_DISPLAY") != ""
}

// openBrowser opens a link through a file in dir, which only this account can read. The link contains a token, so it
// must not be in the arguments of a process, which all accounts can read.
func openBrowser(dir, link string) error {
	path := filepath.Join(dir, "open.html")
	page := `<!doctype html><title>meshswarm</title><meta http-equiv="refresh" content="0;url=` + link + `">`
	if err := os.WriteFile(path, []byte(page), 0o600); err != nil {
		return err
	}
	words, _ := opener(runtime.GOOS, os.Getenv)
	cmd := exec.Command(words[0], append(words[1:], path)...)
	cmd.SysProcAttr = detached() // Ctrl-C must not end the browser
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // may take as long as the browser runs
	return nil
}
