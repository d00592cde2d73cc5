// Package former has the rules of placement that infer a task's data from earlier tasks. It exists only so that
// package locality can compare its answers with them.
package former
