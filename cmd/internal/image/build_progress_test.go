package image

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// message encodes strings by field number, as BuildKit does.
func message(fields ...any) string {
	var b []byte
	for i := 0; i < len(fields); i += 2 {
		b = protowire.AppendString(protowire.AppendTag(b, protowire.Number(fields[i].(int)), protowire.BytesType),
			fields[i+1].(string))
	}
	return string(b)
}

// A build with BuildKit prints each step once, with its output, and returns the image's ID.
func TestBuildProgress(t *testing.T) {
	step := func(more ...any) string { return message(append([]any{1, "sha256:1", 3, "RUN make"}, more...)...) }
	var answer strings.Builder
	for _, m := range []string{
		message(1, step()), message(1, step(5, "now")), message(3, message(1, "sha256:1", 4, "cc main.c\n")),
		message(1, step(5, "now", 7, "exit code: 2")),
		"no message of that kind",
	} {
		aux, _ := json.Marshal(base64.StdEncoding.EncodeToString([]byte(m)))
		fmt.Fprintf(&answer, `{"id":"moby.buildkit.trace","aux":%s}`+"\n", aux)
	}
	answer.WriteString(`{"id":"moby.image.id","aux":{"ID":"sha256:2"}}` + "\n")
	var out strings.Builder
	id, err := buildProgress(strings.NewReader(answer.String()), &out)
	if want := "RUN make\ncc main.c\nexit code: 2\n"; id != "sha256:2" || err != nil || out.String() != want {
		t.Errorf("%s, %v, shown:\n%s", id, err, out.String())
	}
}

// A step's output cannot command a terminal, or the one that shows a log later.
func TestBuildOutputIsText(t *testing.T) {
	const answer = `{"stream":"\u001b[31mred\u001b[0m\r\n1%\r2%\n\u001b]0;title\u0007\u001b[2Aup\b\n"}
		{"id":"a1","status":"Downloading","progressDetail":{"current":1,"total":2}} {"id":"a1","status":"Pull complete"}
		{"errorDetail":{"message":"Dockerfile:2: \u001b[8mfailed\n"}}`
	var out strings.Builder
	_, err := buildProgress(strings.NewReader(answer), output.ForTerminal(&out))
	if want := "red\n1%\n2%\nup\\x08\na1: Pull complete\n"; out.String() != want ||
		fmt.Sprint(err) != "Dockerfile:2: failed" {
		t.Errorf("%q, %q", out.String(), err)
	}
	if _, err := buildProgress(strings.NewReader(`{"stream":"a"}`), &out); err == nil {
		t.Error("an answer that breaks off is a success")
	}
}
