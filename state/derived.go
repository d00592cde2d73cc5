package state

import "weak"

// Derived caches a value that is computed from a view alone. A loop on a timer uses it so that it does no work for each
// object while the store does not change. The zero value is ready. It is not safe for concurrent use.
type Derived[T any] struct {
	of    weak.Pointer[edition] // weak, so that it does not keep a whole store alive
	value T
}

// Get returns the result of compute for a view, and calls it only if an object has changed since the last call. The
// result is shared: do not change it.
func (d *Derived[T]) Get(v View, compute func(View) T) T {
	if d.of.Value() != v.at {
		d.value = compute(v)
		d.of = weak.Make(v.at)
	}
	return d.value
}
