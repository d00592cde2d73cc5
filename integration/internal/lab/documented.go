package lab

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// codeBlock matches a heading, a block between fences, or an indented one.
var codeBlock = regexp.MustCompile("(?m)^#+ (.*)\n|^```.*\n((?s:.*?))```\n|((?:^    .*\n)+)")

// Documented returns the code blocks of a page in docs, such as "guides/backups", by their headings.
func Documented(t *testing.T, page string) map[string][]string {
	t.Helper()
	text, err := os.ReadFile("docs/" + page + ".md")
	if err != nil {
		t.Fatal(err)
	}
	blocks, heading := map[string][]string{}, ""
	for _, m := range codeBlock.FindAllStringSubmatch(string(text), -1) {
		if m[1] != "" {
			heading = m[1]
		} else {
			indented := strings.ReplaceAll("\n"+m[3], "\n    ", "\n")[1:]
			blocks[heading] = append(blocks[heading], m[2]+indented)
		}
	}
	return blocks
}

// RunDocumented runs the commands of block n (from 0) under a heading of the guides and reference pages on recovery and
// backups, like RunCommands.
func (l *Lab) RunDocumented(t *testing.T, i int, heading string, n int) string {
	t.Helper()
	var blocks []string
	for _, page := range []string{"guides/recovery", "guides/backups", "reference/recovery", "reference/backups"} {
		blocks = append(blocks, Documented(t, page)[heading]...)
	}
	if len(blocks) <= n {
		t.Fatalf("the pages on recovery and backups have no block %d under %q", n, heading)
	}
	return l.RunCommands(t, i, blocks[n])
}

// onNode is a shell prelude that defines meshswarm as the binary under test, with one node's directory and addresses.
const onNode = `meshswarm() {
	case $1 in
	up) "$PROGRAM" "$@" --data-dir "$DATA" --socket "${MESHSWARM_HOST#unix://}" --listen-addr "$ADDR" "$ENGINE" ;;
	restore) shift; "$PROGRAM" restore --data-dir "$DATA" "$@" ;;
	*) "$PROGRAM" "$@" ;;
	esac
}
cd "$DIR" && `

// assignment matches a line that only stores the output of a command in a variable.
var assignment = regexp.MustCompile(`^\w+=\$\(.*\)\n$`)

// RunCommands runs lines of the manual in a shell, in the lab's directory and as on the machine of node i. It returns
// their output. A line that fails is repeated: after the loss of managers, the swarm may refuse commands for a moment.
// Each line has its own shell, in which the earlier lines of the form NAME=$(COMMAND) run again.
func (l *Lab) RunCommands(t *testing.T, i int, lines string) string {
	t.Helper()
	engine := "--docker-host=" + l.Engine
	if l.Engine == "" {
		engine = "--runtime=builtin"
	}
	env := []string{"PROGRAM=" + l.Binary, "DIR=" + l.Dir, "DATA=" + l.Data(i), "ADDR=" + Addr(i), "ENGINE=" + engine,
		"MESHSWARM_HOST=" + l.Socket(i)}
	lines = strings.NewReplacer("\\\n", "", "192.0.2.1", Addr(i), "/var/lib/meshswarm", l.Data(i)).Replace(lines)
	var all strings.Builder
	var variables string
	for line := range strings.Lines(lines) {
		Eventually(t, time.Minute, line, func() error {
			began := time.Now()
			out, err := Command("bash", env, "-o", "pipefail", "-c", onNode+variables+line)
			noteCommand(append(strings.Fields(line), l.Dir), began)
			if err != nil {
				return fmt.Errorf("%s %w", out, err)
			}
			all.WriteString(out)
			return nil
		})
		if assignment.MatchString(line) {
			variables += line
		}
	}
	return all.String()
}
