// Command testrunner runs the rows of the table in package rows, and keeps and reports their results. For
// scripts/test/run.sh, which runs its own stages, it only does the latter.
//
//	runner list [ROW…]        prints the table, or the tests of some rows
//	runner run DIR all|ci     runs the rows that have not passed yet; DIR has the results of the checkout's commit
//	runner run DIR ROW…       runs these rows; a name may have wildcards
//	runner record DIR STAGE   reads the output of a stage; prints a line for each package and each failure
//	runner report DIR         prints the failures and a summary; fails if anything has failed
//	runner rates DIR          prints how often each test has failed, if the stages are rounds of the same tests
//	runner guard COMMAND…     runs a command, and ends the processes that it leaves; also for `go test -exec`
//
// Each row and each preparation is recorded as a stage. A stage prints the events of `go test -json`, or any text, and
// last the line "stage-exit CODE [COMMIT]". scripts/test/rows.sh makes the checkout in which rows run.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// grace is how long a process may take to end, on a busy machine.
const grace = 20 * time.Second

var errFailed = errors.New("the tests have failed")

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "list":
		err = list(rows.Table, os.DirFS("."), args[1:], os.Stdout)
	case len(args) > 2 && args[0] == "run":
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		err = runTable(ctx, args[1], args[2:], os.Stdout)
		stop()
	case len(args) == 3 && args[0] == "record":
		interrupt := make(chan os.Signal, 1)
		signal.Notify(interrupt, os.Interrupt)
		err = record(args[1], args[2], untilInterrupt{os.Stdin, func() bool { return len(interrupt) > 0 }}, os.Stdout)
	case len(args) == 2 && args[0] == "report":
		err = report(args[1], os.Stdout)
	case len(args) == 2 && args[0] == "rates":
		err = rates(args[1], os.Stdout)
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
		err = errors.New("unknown arguments: see `go doc ./tools/testrunner`")
	}
	if err != nil {
		if !errors.Is(err, errFailed) { // that is an answer
			fmt.Fprintln(os.Stderr, "runner:", err)
		}
		os.Exit(1)
	}
}
