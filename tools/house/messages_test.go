package house

import (
	"go/ast"
	"go/token"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	codeSpan = regexp.MustCompile("`[^`]*`")
	quoted   = regexp.MustCompile(`"([^"]*)"`)
)

// TestQuotedMessages checks that the product still prints the messages that the troubleshooting page quotes, because
// users search the page for them. A message is any text in double quotes outside of code. "…" stands for a part that
// varies, and each part around it has to appear in a string of the product.
func TestQuotedMessages(t *testing.T) {
	const name = "docs/troubleshooting.md"
	page, err := os.ReadFile(path.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	messages := quotedMessages(string(page))
	if len(messages) < 20 {
		t.Fatalf("found only %d messages in %s", len(messages), name)
	}
	for _, message := range unknownMessages(messages, sources(t)) {
		t.Errorf("%s quotes %q, which is in no string of the product: update the page and its sample output, or use "+
			"backticks for the message of another program", name, message)
	}
}

// quotedMessages returns the texts in double quotes outside of code, each on one line.
func quotedMessages(page string) (messages []string) {
	prose := codeSpan.ReplaceAllString(fenced.ReplaceAllString(page, ""), "")
	for _, m := range quoted.FindAllStringSubmatch(prose, -1) {
		messages = append(messages, strings.Join(strings.Fields(m[1]), " "))
	}
	return messages
}

// unknownMessages returns the messages with a part that no string of the product contains. The parts may come from
// different strings, because many messages are assembled in several places.
func unknownMessages(messages []string, files []source) (unknown []string) {
	var all strings.Builder
	for _, s := range files {
		if s.forTests() || within(s.dir(), "integration") || within(s.dir(), "examples") {
			continue
		}
		ast.Inspect(s.tree, func(n ast.Node) bool {
			if text := stringValue(n); strings.Trim(text, "\n") != "" {
				all.WriteString(text + "\n")
			}
			return true
		})
	}
	missing := func(part string) bool { return !strings.Contains(all.String(), strings.TrimSpace(part)) }
	for _, message := range messages {
		if slices.ContainsFunc(strings.Split(message, "…"), missing) {
			unknown = append(unknown, message)
		}
	}
	return unknown
}

// stringValue returns the text of a string literal or of a concatenation. Anything else becomes a line break, which no
// message contains.
func stringValue(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return stringValue(n.X) + stringValue(n.Y)
		}
	}
	return "\n"
}

func TestQuotedMessagesFindWhatIsMissing(t *testing.T) {
	files := []source{
		parsed(t, "x/x.go", `package x
			// only a comment
			var a, b = f("node %s has no "+"disk"), "waits for " + name + " to start"`),
		parsed(t, "x/x_test.go", `package x; const c = "only a test"`),
	}
	page := `"node … has no
		disk", "waits for … to start", "node … has no memory", "waits for to start", "only a comment", "only a test"` +
		"\n`user: \"span\"`\n```\n\"block\"\n```\n"
	want := []string{"node … has no memory", "waits for to start", "only a comment", "only a test"}
	if got := unknownMessages(quotedMessages(page), files); !slices.Equal(got, want) {
		t.Errorf("%q are unknown, not %q", got, want)
	}
}
