package feature

// CheckoutFiles has three parts: a stack's record says what its project paths have become, nodes deliver the edits of
// ignored files beside a task's, and they spare a database that a task has changed through its journal.
var CheckoutFiles = &Feature{Since: 8, name: "the record of a project's paths"}

func init() { table = append(table, CheckoutFiles) }
