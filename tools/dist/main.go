package main

import (
	"crypto/sha256"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed install.sh
var installScript []byte

// out is the release's directory, from the repository's root.
const out = "bin/dist"

// own is the program for this machine, as `make build` writes it.
const own = "bin/meshswarm"

// release is what the files of all architectures share.
type release struct {
	version, maintainer string
	time                time.Time // of the commit, so that the same commit gives the same files
	work                string    // a directory with manual pages and completions
}

func main() {
	key := flag.String("key", "", "private SSH key that signs the checksums")
	version := flag.String("version", "", "version of the release (default: that of the tree)")
	laptops := flag.String("laptops", "", "other systems that get the command line, such as darwin/arm64")
	flag.Parse()
	if err := write(flag.Args(), strings.Fields(*laptops), *version, *key); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

func write(archs, laptops []string, version, key string) error {
	targets, err := parseTargets(archs, laptops)
	if err != nil {
		return err
	}
	if err := os.Chdir("../.."); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "dist")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	r, err := describe(work, version)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(out), os.MkdirAll(out, 0o755)); err != nil {
		return err
	}
	for _, t := range targets {
		fmt.Println("building for", t.system, t.arch)
		if t == here { // describe has built it
			_, err = run("cp", own, t.program())
		} else {
			err = t.build(r.version, t.program())
		}
		if err != nil {
			return err
		}
	}
	if err := writeNotices(targets); err != nil {
		return err
	}
	for _, arch := range archs {
		if err := errors.Join(r.writePackage("deb", arch), r.writePackage("rpm", arch)); err != nil {
			return err
		}
	}
	if err := errors.Join(r.writeImage(archs), os.WriteFile(out+"/install.sh", installScript, 0o755)); err != nil {
		return err
	}
	if err := writeSums(key); err != nil {
		return err
	}
	fmt.Printf("meshswarm %s is in %s\n", r.version, out)
	return nil
}

// target is a system and an architecture, as Go names them.
type target struct{ system, arch string }

var here = target{"linux", runtime.GOARCH}

// parseTargets refuses an unknown platform, before the last release is removed.
func parseTargets(archs, laptops []string) (targets []target, _ error) {
	known, err := run("go", "tool", "dist", "list")
	if err != nil {
		return nil, err
	}
	platforms := strings.Fields(known)
	for _, arch := range archs {
		if !slices.Contains(platforms, "linux/"+arch) {
			return nil, fmt.Errorf("ARCHS has %s: use amd64 (x86_64) or arm64 (aarch64)", arch)
		}
		targets = append(targets, target{"linux", arch})
	}
	for _, name := range laptops {
		if !slices.Contains(platforms, name) {
			return nil, fmt.Errorf("LAPTOPS has %s: use darwin/arm64, darwin/amd64 or windows/amd64", name)
		}
		system, arch, _ := strings.Cut(name, "/")
		targets = append(targets, target{system, arch})
	}
	return targets, nil
}

// program is the target's binary. `meshswarm upgrade` takes all files that begin with meshswarm-linux- for nodes'.
func (t target) program() string {
	name := out + "/meshswarm-" + t.system + "-" + t.arch
	if t.system == "windows" {
		name += ".exe"
	}
	return name
}

func program(arch string) string { return target{"linux", arch}.program() }

func (t target) runGo(args ...string) (string, error) {
	return run(append([]string{"env", "CGO_ENABLED=0", "GOOS=" + t.system, "GOARCH=" + t.arch, "go"}, args...)...)
}

func (t target) build(version, to string) error {
	_, err := t.runGo("build", "-trimpath", "-ldflags", "-s -w -X main.version="+version, "-o", to, "./cmd/meshswarm")
	return err
}

// describe asks git and the program itself about the release.
func describe(work, version string) (r release, err error) {
	if err := here.build(version, own); err != nil {
		return r, err
	}
	ask := func(command ...string) string {
		text, e := run(command...)
		err = errors.Join(err, e)
		return text
	}
	r.work = work
	r.version = ask(own, "--host", work+"/no-node", "version", "--format", "{{.Version}}")
	r.maintainer = ask("git", "log", "-1", "--format=%cn <%ce>")
	seconds, _ := strconv.ParseInt(ask("git", "log", "-1", "--format=%ct"), 10, 64)
	r.time = time.Unix(seconds, 0).UTC()
	ask(own, "man", "--dir", work)
	ask("gzip", "-9nr", work+"/man1")
	for _, shell := range []string{"bash", "zsh", "fish"} {
		script := ask(own, "completion", shell) + "\n"
		err = errors.Join(err, os.WriteFile(filepath.Join(work, shell), []byte(script), 0o644))
	}
	return r, err
}

func writeSums(key string) error {
	files, err := os.ReadDir(out)
	if err != nil {
		return err
	}
	var sums []byte
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(out, f.Name()))
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), f.Name())
	}
	if err := os.WriteFile(out+"/SHA256SUMS", sums, 0o644); err != nil {
		return err
	}
	if key == "" {
		fmt.Println("the checksums are not signed: make dist KEY=FILE signs them with a private SSH key")
		return nil
	}
	_, err = run("ssh-keygen", "-q", "-Y", "sign", "-n", "meshswarm", "-f", key, out+"/SHA256SUMS")
	return err
}

func run(command ...string) (string, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stderr = os.Stdin, os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(command, " "), err)
	}
	return strings.TrimSpace(string(text)), nil
}
