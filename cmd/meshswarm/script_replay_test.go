package main

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/internal/testing/compattest"
)

// replay runs a release's script, and checks only what a user's script can rely on:
//
//   - whether each command succeeds, and the files that it writes
//   - the changes that it requests of the node, but not what it reads there
//   - the standard output of commands that print data, to which JSON fields and last columns may be added
//   - of prose, which is all other output, that its stream is not silent, and the lines that are only a name or an ID
type replay struct {
	// command is the last program's command line.
	command string
	found   []compattest.Difference
}

var (
	runsUs     = regexp.MustCompile(`(^| )(meshswarm|stubswarm)( |$)`)
	printsHelp = regexp.MustCompile(` (help|--help|-h|__complete)( |$)`)
	printsData = regexp.MustCompile(` (ls|list|ps|inspect|log|logs|top|stats|files|snapshots|services|history|` +
		`stack config|version|--version|--format|--quiet|-q)([ =]|$)`)

	// nameLine matches a line that is only a name or an ID, and namePattern a script's pattern for such a line.
	nameLine    = regexp.MustCompile(`(?m)^[\w.:@/-]*\w$`)
	namePattern = regexp.MustCompile(`^\^[\w.:@/-]*\w\$$`)

	// readRequest matches a recorded request that only reads, and readPattern a script's pattern for it. The
	// route that looks up an image only reads, too, and scripts name it without its method.
	readRequest = regexp.MustCompile(`(?m)^GET /.*\n(login of )?`)
	readPattern = regexp.MustCompile(`^\^?GET /|^distribution/`)
)

// line carries out a line of the script.
func (r *replay) line(ts *testscript.TestScript, neg bool, verb string, args []string) {
	what := verb + " " + strings.Join(args, " ")
	holds, got := true, ""
	switch verb {
	case "requests":
		sent := string(ts.Value(fakeNodeKey{}).(*nodetest.Node).Take())
		ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(withoutReads(sent)), 0o600))
	case "exec":
		r.command = strings.Join(args, " ")
		failed := ts.Exec(args[0], args[1:]...) != nil
		what, holds, got = "exec", failed == neg, ts.ReadFile("stderr")
	case "cmp", "cmpenv":
		want := ts.ReadFile(args[1])
		if verb == "cmpenv" {
			want = os.Expand(want, ts.Getenv)
		}
		got = ts.ReadFile(args[0])
		holds = r.keeps(args[0], want, got)
		if neg {
			holds = want != got
		}
	case "stdout", "stderr":
		args = append(args, verb)
		fallthrough
	case "grep":
		got = ts.ReadFile(args[len(args)-1])
		holds = r.matches(ts, neg, args, got)
	}
	if holds {
		return
	}
	if neg {
		what = "! " + what
	}
	stable := strings.NewReplacer(ts.Getenv("WORK"), "$WORK", ts.Getenv("SHORT"), "$SHORT").Replace
	r.found = append(r.found, compattest.Difference{
		Command: ts.Name() + ": " + stable(r.command), What: stable(what), Detail: "now: " + got,
	})
}

// isOurOutput reports whether a file is a stream of meshswarm. Any other file may have recorded requests.
func (r *replay) isOurOutput(file string) bool {
	return (file == "stdout" || file == "stderr") && runsUs.MatchString(r.command)
}

func (r *replay) isProse(file string) bool {
	isData := file == "stdout" && printsData.MatchString(r.command) && !printsHelp.MatchString(r.command)
	return r.isOurOutput(file) && !isData
}

// keeps stands in for cmp.
func (r *replay) keeps(file, want, got string) bool {
	switch {
	case r.isProse(file):
		names := nameLine.FindAllString(got, -1)
		isLost := func(name string) bool { return !slices.Contains(names, name) }
		fellSilent := want != "" && got == ""
		return !fellSilent && !slices.ContainsFunc(nameLine.FindAllString(want, -1), isLost)
	case r.isOurOutput(file):
		return compattest.Keeps(want, got)
	}
	return slices.EqualFunc(splitRequests(withoutReads(want)), splitRequests(got), compattest.Keeps)
}

// matches stands in for grep, whose arguments are [-count=N] PATTERN FILE.
func (r *replay) matches(ts *testscript.TestScript, neg bool, args []string, got string) bool {
	pattern, file := args[len(args)-2], args[len(args)-1]
	wantsSilence := neg && file == "stdout" && pattern == "."
	switch {
	case r.isProse(file) && !namePattern.MatchString(pattern) && !wantsSilence:
		return neg || got != ""
	case !r.isOurOutput(file) && readPattern.MatchString(pattern):
		return true
	}
	re, err := regexp.Compile("(?m)" + pattern)
	ts.Check(err)
	if neg {
		return !re.MatchString(got)
	}
	return slices.ContainsFunc(compattest.Narrowed(got), func(form string) bool {
		if count, counts := strings.CutPrefix(args[0], "-count="); counts {
			return count == strconv.Itoa(len(re.FindAllString(form, -1)))
		}
		return re.MatchString(form)
	})
}

// withoutReads removes the requests that only read, unless they disclose a login.
func withoutReads(requests string) string {
	return readRequest.ReplaceAllStringFunc(requests, func(request string) string {
		if strings.HasSuffix(request, "\n") {
			return ""
		}
		return request
	})
}

var bodyOrLine = regexp.MustCompile(`(?ms)^\{\n.*?^\}$|[^\n]+`)

// splitRequests returns the lines of recorded requests, with each JSON body as one.
func splitRequests(requests string) []string { return bodyOrLine.FindAllString(requests, -1) }
