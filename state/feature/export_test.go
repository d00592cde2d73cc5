package feature

// Table returns the rows of the table.
func Table() []*Feature { return table }
