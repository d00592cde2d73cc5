package allowlist

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestLog(t *testing.T) {
	const info, debug = "time=2026-01-02T03:04:05.678Z level=INFO ", "time=2026-01-02T03:04:05.678Z level=DEBUG "
	const stack = "goroutine 7 [select, 2 minutes]:\nexample.org/a-b/task.(*runner).run%s\n\t/src/runner.go:93%s\n" +
		"created by sync.(*WaitGroup).Go%s\n\tsync/waitgroup.go:237"
	fill := func(parts ...string) string {
		text := stack
		for _, part := range parts {
			text = strings.Replace(text, "%s", part, 1)
		}
		return text
	}
	for name, c := range map[string]struct{ log, want string }{
		"listed keys": {
			info + `msg="node is ready" node=n1 addr=192.0.2.1`, info + `msg="node is ready" node=n1 addr=192.0.2.1`},
		"a hook's error in 0.4": {
			info + `msg="task running post_start" task=t err="post_start failed: sh: exit code 3: \" addr=hunter2"`,
			info + `msg="task ` + reason.Hidden + `" task=t err="exit code 3 ` + reason.Hidden + `"`},
		"a health check's output in a message of 0.4": {
			info + `msg="task is not healthy yet: the health check exited with 1: hunter2" task=t`,
			info + `msg="task the health check exited with 1 ` + reason.Hidden + `" task=t`},
		"a request": {
			info + `msg=request site=a.test path=/reset/hunter2 status=200`,
			info + `msg=request site=a.test path=*** status=200`},
		"a login": {info + `msg=a addr=https://me:hunter2@ca.test`, info + `msg=a addr=https://ca.test`},
		"raft": {
			info + `msg=failed component=raft error="no luck"`, info + `msg=failed component=raft error="no luck"`},
		"a library":     {debug + `msg="level=error cmd=hunter2"`, debug + `msg="` + reason.Hidden + `"`},
		"an open quote": {info + `msg=a err="hunter2 addr=hunter2`, info + `msg=a`},
		"no records":    {"service hunter2 not ready\n--token SWMTKN-1-hunter2\n\thunter2", reason.Hidden},
		"a crash": {
			"panic: hunter2: index out of range [1]\n\n" + fill("(0x68756e74, {0x1})", " +0x1d", " in goroutine 1"),
			"panic: index out of range " + reason.Hidden + "\n\n" + fill("", "", "")},
	} {
		if got := Log(c.log); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func TestLogAttr(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: LogAttr}))
	log.Warn("stop", "err", errors.New("pre_stop failed: sh: exit code 4: hunter2"))
	log.Warn("copy", "err", errors.New("the bucket is gone"))
	if got := out.String(); strings.Contains(got, "hunter2") || !strings.Contains(got, "exit code 4") ||
		!strings.Contains(got, "the bucket is gone") {
		t.Error(got)
	}
}

// FuzzLog: whatever surrounds a secret in an error or in an attribute that is not listed, it stays hidden.
func FuzzLog(f *testing.F) {
	f.Add(`" addr=`, "\n\tmain.go:1")
	f.Add("secret ", " not found")
	f.Fuzz(func(t *testing.T, before, after string) {
		var out strings.Builder
		text := before + "hunter2" + after
		log := slog.New(slog.NewTextHandler(&out, nil))
		log.Info("a", "err", "post_start failed: sh: exit code 1: "+text, "b", text)
		if got := Log(out.String()); strings.Contains(got, "hunter2") {
			t.Error(got)
		}
		Log(text)
	})
}

// TestLogKeepsFilteredRecords: a task's message that was filtered when it was logged needs no known words.
func TestLogKeepsFilteredRecords(t *testing.T) {
	const record = `time=1 level=INFO msg="task has new words" task=t1 err="other new words"`
	if got := Log(record + " filtered=true"); got != record+" filtered=true" {
		t.Errorf("got %s", got)
	}
	if got := Log(record); strings.Contains(got, "new words") {
		t.Errorf("without the attribute: %s", got)
	}
}
