// Package pointer reads optional values, of which Docker's types have many.
package pointer

// Value returns what p points to, or the zero value if p is nil.
func Value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
