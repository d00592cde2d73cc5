// Command testrunner keeps the results of the stages of scripts/test/run.sh, and reports them all at the end.
//
//	runner record DIR STAGE   reads the output of a stage; prints a line for each package and each failure
//	runner resume DIR         begins a run; of an earlier run's results, it keeps those of the passed stages
//	runner reuse DIR STAGE    adds such a result to this run; fails if the stage has to run
//	runner report DIR         prints the failures and a summary; fails if anything has failed
//	runner rates DIR          prints how often each test has failed, if the stages are rounds of the same tests
//	runner skipped DIR        prints the arguments with which `go test` runs the tests that all stages have skipped
//	runner guard COMMAND…     runs a command, and ends the processes that it leaves; also for `go test -exec`
//
// A stage prints the events of `go test -json`, or any text, and last the line "stage-exit CODE [COMMIT]". With the
// line "stage-prepares", it is never reused. With MESHSWARM_TEST_STRICT=1, a test that was skipped in every stage that
// had it is a failure.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"
)

// grace is how long a process may take to end, on a busy machine.
const grace = 20 * time.Second

var errFailed = errors.New("the tests have failed")

func main() {
	strict := os.Getenv("MESHSWARM_TEST_STRICT") == "1"
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "record":
		interrupt := make(chan os.Signal, 1)
		signal.Notify(interrupt, os.Interrupt)
		err = record(args[1], args[2], untilInterrupt{os.Stdin, interrupt}, os.Stdout)
	case len(args) == 2 && args[0] == "resume":
		err = resume(args[1], strict)
	case len(args) == 3 && args[0] == "reuse":
		err = reuse(args[1], args[2], os.Stdout)
	case len(args) == 2 && args[0] == "report":
		err = report(args[1], strict, os.Stdout)
	case len(args) == 2 && args[0] == "rates":
		err = rates(args[1], os.Stdout)
	case len(args) == 2 && args[0] == "skipped":
		err = printSkipped(args[1], os.Stdout)
	case len(args) > 1 && args[0] == "guard":
		var code int
		tests := strings.HasSuffix(args[1], ".test")
		if code, err = guard(args[1:], tests, grace, os.Stderr); err == nil {
			if tests {
				fmt.Printf(cpuLine, childrenCPU().Seconds())
			}
			os.Exit(code)
		}
	default:
		err = errors.New("usage: runner record|reuse DIR STAGE, resume|report|rates|skipped DIR, or guard COMMAND…")
	}
	if err != nil {
		if !errors.Is(err, errFailed) && !errors.Is(err, errNotPassed) { // these are answers
			fmt.Fprintln(os.Stderr, "runner:", err)
		}
		os.Exit(1)
	}
}
