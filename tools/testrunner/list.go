package main

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"text/tabwriter"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// list prints the table, or the tests of the rows that match the patterns.
func list(table []rows.Row, repository fs.FS, patterns []string, out io.Writer) error {
	tests, err := rows.Read(repository)
	if err != nil {
		return err
	}
	columns := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)

	if len(patterns) == 0 {
		fmt.Fprintln(columns, "ROW\tCI\tENGINE\tACCOUNT\tTESTS\tRUNS")
		for _, row := range table {
			fmt.Fprintln(columns, strings.Join(describe(row, len(row.Select(tests))), "\t"))
		}
	}

	for _, pattern := range patterns {
		matching := matchingRows(table, pattern)
		if len(matching) == 0 {
			return noSuchRow(pattern)
		}
		for _, row := range matching {
			for _, test := range row.Select(tests) {
				fmt.Fprintf(columns, "%s\t%s\t%s\n", row.Name, test.Dir, test.Name)
			}
		}
	}
	return columns.Flush()
}

// describe returns the cells of a row's line.
func describe(row rows.Row, tests int) []string {
	inCI, account, count := "-", "root", "-"
	if row.CI {
		inCI = "yes"
	}
	if row.Setting.Unprivileged {
		account = "ordinary"
	}
	if tests > 0 {
		count = fmt.Sprint(tests)
	}

	runs := strings.Join(row.Tests.Packages, " ")
	if row.Setting.Engine != "" && len(row.Tests.Packages) > 1 {
		runs = "integration/{" + strings.NewReplacer("integration/", "", " ", ",").Replace(runs) + "}"
	}
	switch {
	case row.Script != nil:
		runs = strings.Join(row.Script, " ")
	case row.SkippedBy != "":
		runs = "what `make test` has skipped in the row " + row.SkippedBy
	case row.Tests.Tagged != "":
		runs += ", tagged " + string(row.Tests.Tagged)
	}
	if row.Tests.Of != 0 {
		runs += fmt.Sprintf(", part %d of %d", row.Tests.Part, row.Tests.Of)
	}
	return []string{row.Name, inCI, cmp.Or(string(row.Setting.Engine), "-"), account, count, runs}
}
