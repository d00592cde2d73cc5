// Package report turns measurements into a table to read (Markdown), JSON for programs, and a chart per metric
// (SVG). It measures nothing.
//
// Ways are compared round by round. The result of a claim is the median over all rounds of ours divided by theirs (or
// minus theirs) in the same round. So a machine that becomes slower during the run does not favour any way.
package report
