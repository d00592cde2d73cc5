// Package apierr makes errors with the classes of the Docker Engine API, which Docker's httpstatus maps to a status.
// Each function formats its text as fmt.Errorf does, so viewers do not see it. For an error that they should see,
// wrap one of package reason with "%w".
package apierr

import (
	"fmt"

	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Invalid has the status 400.
func Invalid(format string, args ...any) error {
	return errdefs.InvalidParameter(fmt.Errorf(format, args...))
}

// Forbidden has the status 403.
func Forbidden(format string, args ...any) error {
	return errdefs.Forbidden(fmt.Errorf(format, args...))
}

// NotFound has the status 404.
func NotFound(format string, args ...any) error {
	return errdefs.NotFound(fmt.Errorf(format, args...))
}

// Missing is NotFound for an object, with a text that viewers see.
func Missing(kind, name string) error {
	return NotFound("%w", reason.Errorf("%s %s not found", kind, name))
}

// NoPage is NotFound for a route, with Docker's text, which viewers see.
func NoPage() error { return NotFound("%w", reason.Errorf("page not found")) }

// Conflict has the status 409.
func Conflict(format string, args ...any) error {
	return errdefs.Conflict(fmt.Errorf(format, args...))
}

// NotSupported has the status 501.
func NotSupported(format string, args ...any) error {
	return errdefs.NotImplemented(fmt.Errorf(format, args...))
}

// Unavailable has the status 503.
func Unavailable(format string, args ...any) error {
	return errdefs.Unavailable(fmt.Errorf(format, args...))
}
