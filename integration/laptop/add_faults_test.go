package laptop

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// refusal runs a command that has to fail, and checks its one sentence. Reports of progress may come before it.
func refusal(t *testing.T, laptop *lab.Host, script, want string) {
	t.Helper()
	out, err := laptop.Run(script)
	var said []string
	for line := range strings.Lines(out) {
		if !strings.Contains(line, ": sending the binary") {
			said = append(said, line)
		}
	}
	if err == nil || len(said) != 1 || !strings.Contains(said[0], want) {
		t.Errorf("%s: %v, want one line with %q:\n%s", script, err, want, out)
	}
}

// traces lists what `node add` could leave on a machine.
func traces(t *testing.T, h *lab.Host) string {
	return h.Must(t, "find . $XDG_RUNTIME_DIR | sort; crontab -l || true; grep -s mesh /proc/*/comm || true")
}

// shim replaces a program for the logins of a host, until its next boot.
func shim(name, script string) string {
	return fmt.Sprintf("printf '#!/bin/sh\\n%%s\\n' '%s' >/usr/local/bin/%s; /bin/chmod 755 /usr/local/bin/%[2]s;",
		script, name)
}

func TestRefusalsOfNodeAdd(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	s := newHosts(t, 2)
	laptop, h := s.Laptop, s.Servers[1]
	add := "meshswarm node add " + h.URL()
	refusal(t, laptop, add, "a release that has meshswarm-linux-"+runtime.GOARCH+" with --release")
	// A binary for Linux sends itself.
	out := laptop.Must(t, "dist/meshswarm-linux-* node add "+s.Servers[0].URL())
	wantText(t, out, "sending the binary of this machine", "for ports 80 and 443, add --sudo, or run there:\n    echo")

	other := map[string]string{"amd64": "aarch64", "arm64": "x86_64"}[runtime.GOARCH]
	const home = "mount -t tmpfs -o uid=23458,mode=700,%s home /home/ada; cp -a /tmp/.ssh /home/ada"
	h.Root(t, "cp -a /home/ada/.ssh /tmp")
	for _, c := range []struct{ name, before, after, command, want string }{
		{name: "a refused login", command: "meshswarm node add ssh://bob@node2", want: "node2: the login was refused"},
		{name: "a changed host key", want: "host key has changed",
			before:  "mv /etc/ssh/key /tmp; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key",
			after:   "mv /tmp/key /etc/ssh; rm /etc/ssh/key.pub",
			command: "echo StrictHostKeyChecking no >.ssh/config; " + add},
		{name: "a full home", before: fmt.Sprintf(home, "size=5m"), after: "umount -l /home/ada",
			want: "cannot write the binary to /home/ada/.local/bin: No space left on device"},
		{name: "a home without programs", before: fmt.Sprintf(home, "noexec"), after: "umount -l /home/ada",
			want: "(no noexec): fix that, or copy the binary to another file system"},
		{name: "another architecture", before: shim("uname", `[ $1 = -s ] && echo Linux || echo `+other),
			want: "there is no binary for it"},
		{name: "another system", before: shim("uname", `[ $1 = -s ] && echo FreeBSD || echo riscv`),
			want: "it is FreeBSD on riscv"},
		{name: "a damaged binary", before: shim("head", `/usr/bin/head "$@"; echo more`), want: "wrong checksum"},
		{name: "no path to a manager", before: "ip route add prohibit 192.0.2.1", after: "ip route del 192.0.2.1",
			want: "it cannot reach a manager at 192.0.2.1:2377 ("},
		{name: "an unknown flag of up", command: add + " -- --lable a=b", want: "unknown flag: --lable"},
		{name: "a wrong flag of up", command: add + " -- --oci-runtime /no/crun", want: "/no/crun"},
		{name: "a path of the laptop", command: add + " -- --data-dir /Users/ada", want: "is not writable"},
		{name: "a join that fails", command: add + " -- --listen-addr 192.0.2.77", want: "192.0.2.77"},
		{name: "sudo without a terminal", before: "echo 'ada ALL= ALL' >/etc/sudoers", command: add + " --sudo",
			want: "a password is required"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h.Root(t, c.before)
			defer h.Root(t, "rm -f /usr/local/bin/*; "+c.after)
			before := traces(t, h)
			if c.command == "" {
				c.command = add
			}
			refusal(t, laptop, c.command, c.want)
			lab.Eventually(t, 20*time.Second, "a machine as before", func() error {
				if now := traces(t, h); now != before {
					return fmt.Errorf("it had:\n%s\nand has:\n%s", before, now)
				}
				return nil
			})
		})
	}

	t.Run("a machine in another swarm", func(t *testing.T) {
		laptop.Must(t, "DOCKER_CONFIG=$HOME/other "+add+" --release dist")
		const state = "ls -Ai .local/bin; .local/bin/meshswarm node ls -q"
		before := h.Must(t, state)
		refusal(t, laptop, add, "it is a node of another swarm: run `meshswarm leave")
		if now := h.Must(t, state); now != before {
			t.Errorf("it had:\n%s\nand has:\n%s", before, now)
		}
		// A context that has the machine from before it went there.
		laptop.Must(t, `cp -r .docker stale; sed -i s/@node1/@node2/g stale/contexts/meta/*/meta.json`)
		refusal(t, laptop, "DOCKER_CONFIG=$HOME/stale meshswarm network create n", "is in another swarm now")
		refusal(t, laptop, "DOCKER_CONFIG=$HOME/stale "+add, "it is a node of another swarm")
		wantNodes(t, laptop, "node1")
		h.Must(t, ".local/bin/meshswarm leave --force")
	})
	t.Run("passwords at a terminal", func(t *testing.T) {
		skiptest.Program(t, "sudo", "sudo")
		h.Root(t, "echo ada:sesame | chpasswd -c SHA512; rm /home/ada/.ssh/authorized_keys")
		h.Root(t, "mkdir -p /etc/ufw; printf '#\\nENABLED=yes\\n' >/etc/ufw/ufw.conf;"+
			shim("ufw", "echo $2 >>/tmp/ufw"))
		laptop.Must(t, "rm -f .ssh/config; ssh-keygen -R node2")
		before := h.Logins()
		out := converse(t, laptop, add+" --sudo --role manager", "(yes/no", "yes", "password: ", "sesame",
			"sudo on node2: ", "wrong", "sudo on node2: ", "sesame")
		wantText(t, out, "has joined as manager node2")
		wantText(t, h.Must(t, "cat /proc/sys/net/ipv4/ip_unprivileged_port_start"), "80\n")
		wantText(t, h.Must(t, "cat /tmp/ufw"), "2377/tcp\n4789/udp\n80/tcp\n443/tcp\n")
		wantLogins(t, before+1, h)
	})
}

// converse runs a script at a terminal, and returns what that shows. talk has questions and their answers in turn.
func converse(t *testing.T, h *lab.Host, script string, talk ...string) string {
	t.Helper()
	cmd := h.Command(t.Context(), script)
	terminal, err := pty.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	defer time.AfterFunc(2*time.Minute, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }).Stop()
	var shown []byte
	for in := bufio.NewReader(terminal); ; {
		b, err := in.ReadByte()
		if err != nil {
			break
		}
		shown = append(shown, b)
		if len(talk) > 0 && strings.HasSuffix(string(shown), talk[0]) {
			fmt.Fprintln(terminal, talk[1])
			talk = talk[2:]
		}
	}
	if err := cmd.Wait(); err != nil || len(talk) > 0 {
		t.Fatalf("%s: %v, without asking for %q:\n%s", script, err, talk, shown)
	}
	return string(shown)
}

// TestBreaks holds `node add` at a step, by a program that the step needs, and cuts the machine's power or kills the
// command. Each run finds what the one before has left.
func TestBreaks(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	s := newHosts(t, 2)
	laptop := s.Laptop
	add := "exec meshswarm node add --release dist " + s.Servers[0].URL() + " " + s.Servers[1].URL()
	const hold = `touch $HOME/held; while [ -e $HOME/held ]; do sleep 0.05; done; `
	steps := []struct {
		name, shim string
		cutPower   bool
	}{
		{"during the transfer", shim("head", `/usr/bin/head -c 1000000; `+hold), true},
		{"before the checks", shim("chmod", hold+`/bin/chmod "$@"`), false},
		{"when the node runs", shim("crontab", hold), true},
		{"before the join", shim("crontab", `/usr/bin/crontab "$@" || exit; [ $1 = -l ] || { `+hold+`}`), true},
		{"during the join", shim("crontab", `[ $1 = -l ] || { rm $0; `+hold+`}; /usr/bin/crontab "$@"`), false},
	}
	for _, h := range s.Servers {
		for _, step := range steps {
			h.Root(t, "chmod 777 /usr/local/bin; "+step.shim)
			cmd := laptop.Command(t.Context(), add)
			cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			held := filepath.Join(h.Home, "held")
			lab.Eventually(t, time.Minute, h.Name+" "+step.name, func() error {
				_, err := os.Stat(held)
				return err
			})
			if step.cutPower {
				h.SwitchOff()
			} else if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Wait(); err == nil {
				t.Errorf("%s, %s: the command has succeeded", h.Name, step.name)
			}
			if step.cutPower {
				h.SwitchOn(t)
			}
			h.Root(t, "rm -f /usr/local/bin/* /home/ada/held")
		}
	}
	laptop.Must(t, add)
	wantNodes(t, laptop, "node1", "node2")
	for _, h := range s.Servers {
		if got := h.Must(t, "ls -A .local/bin; crontab -l | wc -l"); got != "meshswarm\n1\n" {
			t.Errorf("the binaries of %s, and its lines for cron:\n%s", h.Name, got)
		}
	}

	// A machine that the swarm has removed is not reported as added.
	laptop.Must(t, "meshswarm node rm --force node2")
	out, err := laptop.Run(add)
	wantText(t, out, "node2: it was removed from the swarm")
	if err == nil {
		t.Error("the command has succeeded")
	}
}
