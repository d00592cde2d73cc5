package main

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/bench/report"
)

// machine describes the machine, and the versions of all programs that are compared.
func machine(ctx context.Context, o options) []report.Fact {
	facts := []report.Fact{{Name: "processors",
		Value: fmt.Sprintf("%d × %s", runtime.NumCPU(), field("/proc/cpuinfo", "model name"))}}
	var host unix.Utsname
	if unix.Uname(&host) == nil {
		facts = append(facts, report.Fact{Name: "kernel",
			Value: unix.ByteSliceToString(host.Sysname[:]) + " " + unix.ByteSliceToString(host.Release[:])})
	}
	facts = append(facts,
		report.Fact{Name: "memory", Value: field("/proc/meminfo", "MemTotal")},
		report.Fact{Name: "load before the run", Value: firstWord("/proc/loadavg")},
		report.Fact{Name: "the kernel's congestion control, where a row names none",
			Value: firstWord("/proc/sys/net/ipv4/tcp_congestion_control")},
	)
	if o.before != "" {
		version, _ := exec.CommandContext(ctx, o.before, "--version").Output() // if it does not run, its nodes say so
		facts = append(facts, report.Fact{Name: beforeName, Value: strings.TrimSpace(string(version))})
	}
	for _, program := range []string{o.node, filepath.Join(o.programs, "wireguard-go"),
		filepath.Join(o.programs, "gvproxy"), filepath.Join(o.programs, "coredns")} {
		if info, err := buildinfo.ReadFile(program); err == nil {
			facts = append(facts, report.Fact{Name: filepath.Base(program), Value: versions(info)})
		}
	}
	for _, name := range []string{"passt", "slirp4netns", "rootlesskit", "iptables"} {
		out, err := exec.CommandContext(ctx, "dpkg-query", "--show", "--showformat=${Version}", name).Output()
		if err == nil && len(out) > 0 {
			facts = append(facts, report.Fact{Name: name, Value: string(out)})
		}
	}
	return facts
}

// versions describes what a Go program was built from.
func versions(info *buildinfo.BuildInfo) string {
	words := []string{info.GoVersion, info.Main.Path}
	if info.Main.Version != "" && info.Main.Version != "(devel)" {
		words[1] += " " + info.Main.Version
	}
	for _, m := range info.Deps {
		switch m.Path {
		case "gvisor.dev/gvisor", "golang.zx2c4.com/wireguard", "github.com/coredns/coredns":
			words = append(words, m.Path+" "+m.Version)
		}
	}
	return strings.Join(words, ", ")
}

// field returns the value of the first line "name : value" in a file, or a dash.
func field(path, name string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return "–"
	}
	for line := range bytes.Lines(text) {
		if key, value, ok := strings.Cut(string(line), ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return "–"
}

// firstWord returns the first word of a file, or a dash.
func firstWord(path string) string {
	text, _ := os.ReadFile(path)
	return append(strings.Fields(string(text)), "–")[0]
}
