package enroll

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// script is what the machine's sh runs. It is one compound command, so sh has read all of it before it answers. After
// that the two ends take turns, and no program there reads ahead into what is meant for the next one. The temporary
// name is one that doctor's AppArmor profile covers.
const script = `{
say() { printf '\n` + Mark + `%s\n' "$*"; }
fail() { say "failed $*"; exit 1; }
tidy() {
	rm -f "$new"
	[ -z "$made" ] || [ -e "$dir/meshswarm" ] || find "$made" -depth -type d -exec rmdir {} + 2>/dev/null
}
dir=$HOME/.local/bin sum= made=
[ "$(id -u)" != 0 ] || dir=/usr/local/bin
new=$dir/.meshswarm.add$$ PATH=$dir:$PATH:$HOME/go/bin:/usr/local/bin
program=$(command -v meshswarm) && sum=$(sha256sum <"$program")
say "$(uname -s) $(uname -m) ${sum%% *}"
read -r size sum || exit
trap tidy EXIT
trap 'exit 1' HUP INT PIPE TERM
if [ "$size" != 0 ]; then
	for d in "$dir" "${dir%/*}"; do [ -e "$d" ] || made=$d; done
	why=$({ mkdir -p "$dir" && rm -f "$dir"/.meshswarm.add* && head -c "$size" >"$new" && chmod 755 "$new"; } 2>&1) ||
		fail "cannot write the binary to $dir: ${why##*: }: fix that, $instead"
	why=$(sha256sum <"$new") || fail "cannot check the binary without sha256sum: install it there"
	[ "${why%% *}" = "$sum" ] || fail
	program=$new
fi
"$program" enroll $how "$dir"
case $? in
0) tidy ;;
125) fail "its meshswarm is too old for this command: upgrade it$newer" ;;
126) fail "cannot run $program: the file system has to allow that (no noexec): fix that, $instead" ;;
*) exit 1 ;;
esac
say done
read -r socket && hash -r && exec meshswarm --host "$socket" ` + command.FarEnd + `
exit
}
`

// These are the script for `node add`, `node rm` and `node reboot`. A binary that is too old refuses the flag.
var (
	addScript    = "how= newer=', or name a newer one with --release' instead='" + joinByHand + "'; " + script
	removeScript = "how=--remove newer= instead='or run `meshswarm uninstall` there'; " + script
	rebootScript = "how=--maintain newer= instead='or reboot it by hand'; " + script
)

// joinByHand is the way out for a home directory that cannot hold the binary.
const joinByHand = "or copy the binary to another file system there, such as /var/tmp, and run the command that " +
	"`meshswarm join-token worker` prints, with --data-dir on that file system"

// maxNoise limits the bytes that a machine may print, including the output of its login scripts.
const maxNoise = 1 << 20

// errChecksum is the error when the script fails without a message, which it does only for a wrong checksum.
var errChecksum = errors.New("the binary arrived with a wrong checksum: run the command again")

// login is a machine that runs the script.
type login struct {
	*command.Login
	lines *bufio.Scanner
	stop  func() bool
	// arch is as Go names it. installed is the sum of the machine's meshswarm, if it has one.
	arch, installed string
}

// logIn returns when the script has described the machine. The login ends with ctx. If a private key is named and the
// login succeeds, later ones use that key, too.
func logIn(ctx context.Context, host, key, script string) (*login, error) {
	if key != "" {
		var err error
		if key, err = filepath.Abs(key); err == nil {
			_, err = os.Stat(key)
		}
		if err != nil {
			return nil, fmt.Errorf("--identity: %w", err)
		}
	}
	ssh, err := command.StartSSH(host, key, "sh")
	if err != nil {
		return nil, err
	}
	l := &login{Login: ssh, lines: bufio.NewScanner(io.LimitReader(ssh, maxNoise))}
	l.lines.Buffer(nil, maxNoise)
	l.stop = context.AfterFunc(ctx, func() { ssh.Close() })
	line, err := l.ask(script)
	if err == nil {
		err = l.describe(line)
	}
	if err == nil && key != "" {
		err = command.RememberKey(host, key)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *login) describe(line string) error {
	words := append(strings.Fields(line), "", "", "")
	l.arch, l.installed = map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[words[1]], words[2]
	if words[0] != "Linux" || l.arch == "" {
		return fmt.Errorf("it is %s on %s, and a node needs Linux on amd64 or arm64", words[0], words[1])
	}
	return nil
}

func (l *login) close() {
	l.stop()
	l.Close()
}

// ask sends a text, and returns the machine's next line.
func (l *login) ask(text string) (string, error) {
	if text != "" {
		_, _ = io.WriteString(l, text) // if the other end is gone, what it has said tells why
	}
	for l.lines.Scan() {
		line, ours := strings.CutPrefix(l.lines.Text(), Mark)
		switch why, failed := strings.CutPrefix(line, "failed "); {
		case !ours:
		case failed && why == "":
			return "", errChecksum
		case failed:
			return "", errors.New(why)
		default:
			return line, nil
		}
	}
	_ = l.CloseWrite()
	if l.arch == "" {
		return "", l.Failure()
	}
	return "", fmt.Errorf("the ssh session ended early (%w): run the same command again to continue", l.Failure())
}

// start makes the machine run a binary, which it sends unless it is installed. It returns when the binary is waiting
// for a Request.
func (l *login) start(ctx context.Context, b executable) error {
	if b.sum == l.installed {
		_, err := l.ask("0\n")
		return err
	}
	content, size, err := b.open(ctx)
	if err != nil {
		return err
	}
	defer content.Close()
	_, broken := fmt.Fprintln(l, size, b.sum)
	if broken == nil {
		_, broken = io.CopyN(l, content, size)
	}
	if broken != nil {
		_ = l.CloseWrite() // the script removes the part that it has
	}
	_, err = l.ask("")
	if broken != nil && errors.Is(err, errChecksum) {
		return fmt.Errorf("read the binary of %s: %w", b.from, broken)
	}
	return cmp.Or(err, broken)
}

// request returns the machine's answer to a Request or a Removal. After a final answer, it also waits until the script
// has cleaned up. announce is called for each step that the machine reports before its answer.
func (l *login) request(r any, announce func(step string)) (result Result, err error) {
	text, err := json.Marshal(r)
	if err != nil {
		return result, err
	}
	for question := string(text) + "\n"; question != "" || result.Step != ""; question = "" {
		line, err := l.ask(question)
		if err != nil {
			return Result{}, err
		}
		result = Result{}
		if err := json.Unmarshal([]byte(line), &result); err != nil {
			return result, fmt.Errorf("read the machine's answer: %w", err)
		}
		if result.Step != "" {
			announce(result.Step)
		}
	}
	if result.Final() {
		_, err = l.ask("")
	}
	return result, err
}
