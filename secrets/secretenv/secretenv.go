package secretenv

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Path is where a container has this program. Every container has a /dev of its own, also with a read-only root.
const Path = "/dev/secret-env"

const (
	// prefix begins the variables that name the files.
	prefix = "_MESHSWARM_SECRET_"
	// maxVariable is the kernel's limit for NAME=VALUE and a NUL (MAX_ARG_STRLEN, with pages of 4 KiB).
	maxVariable = 128 << 10

	// The first argument is one of these.
	plain    = "--"
	quoted   = "--quoted"   // the command's words are string literals of Go
	readable = "--readable" // a secret that the user may not read is left out
)

// Variable returns the entry of a container's environment by which a variable gets the content of a file.
func Variable(name, file string) string { return prefix + name + "=" + file }

// Command returns the command line that runs a container's command with the variables.
func Command(command []string) []string { return append([]string{Path, plain}, command...) }

// Check is Command for a health check. It quotes the words so that they contain no spaces, at which Podman would split
// them.
func Check(command []string) []string {
	out := []string{Path, quoted}
	for _, word := range command {
		out = append(out, strings.ReplaceAll(strconv.QuoteToASCII(word), " ", `\x20`))
	}
	return out
}

// Exec is Command for an exec, which may have another user than the task. The exec's own variables win.
func Exec(command, env []string) (newCommand, newEnv []string) {
	newEnv = slices.Clone(env)
	for _, e := range env {
		name, _, _ := strings.Cut(e, "=")
		newEnv = append(newEnv, Variable(name, ""))
	}
	return append([]string{Path, readable}, command...), newEnv
}

// Value returns what a variable gets of a secret's content: all but the final newlines, like $(cat FILE) in a shell.
func Value(name string, content []byte) (string, error) {
	value := strings.TrimRight(string(content), "\n")
	switch {
	case strings.Contains(value, "\x00"):
		return "", fmt.Errorf("variable %s cannot hold its secret, which has a NUL byte: use the file", name)
	case len(name)+len(value)+len("=\x00") > maxVariable:
		return "", fmt.Errorf("variable %s cannot hold its secret, which has 128 KiB or more: use the file", name)
	}
	return value, nil
}

// Main does not return if this program was started as Path. Its own exit codes are those of a shell.
func Main() {
	if len(os.Args) == 0 || os.Args[0] != Path {
		return
	}
	err := run(os.Args[1:])
	fmt.Fprintln(os.Stderr, "meshswarm:", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		os.Exit(127)
	}
	os.Exit(126)
}

func run(args []string) error {
	if len(args) < 2 || !slices.Contains([]string{plain, quoted, readable}, args[0]) {
		return errors.New("usage: " + Path + " -- COMMAND [ARG...]")
	}
	mode, command := args[0], args[1:]
	for i := 0; mode == quoted && i < len(command); i++ {
		word, err := strconv.Unquote(command[i])
		if err != nil {
			return fmt.Errorf("argument %s: %w", command[i], err)
		}
		command[i] = word
	}
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	env, err := environment(os.Environ(), mode == readable)
	if err != nil {
		return err
	}
	return fmt.Errorf("exec %s: %w", program, syscall.Exec(program, command, env))
}

// environment returns the command's environment: each entry from Variable is replaced by the variable with its secret,
// which overrides any other value. An entry with an empty file name is only dropped.
func environment(given []string, onlyReadable bool) (env []string, err error) {
	files := map[string]string{}
	for _, e := range given {
		if rest, ok := strings.CutPrefix(e, prefix); ok {
			name, file, _ := strings.Cut(rest, "=")
			files[name] = file
		} else {
			env = append(env, e)
		}
	}
	for name, file := range files {
		if file == "" {
			continue
		}
		content, err := os.ReadFile(file)
		switch {
		case errors.Is(err, fs.ErrPermission) && onlyReadable:
			continue
		case errors.Is(err, fs.ErrPermission):
			return nil, fmt.Errorf("variable %s: user %d may not read %s: give the secret that uid, or another mode",
				name, os.Getuid(), file)
		case err != nil:
			return nil, fmt.Errorf("variable %s: %w", name, err)
		}
		value, err := Value(name, content)
		if err != nil {
			return nil, err
		}
		env = slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, name+"=") })
		env = append(env, name+"="+value)
	}
	return env, nil
}
