package executor

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// engineError is an engine's error without the prefix that the client adds.
type engineError struct {
	text string
	err  error
}

func (e engineError) Error() string { return e.text }
func (e engineError) Unwrap() error { return e.err }

// wrap prefixes an engine's error with what was being done, and marks it as temporary if the engine did not answer.
// Users with the viewer role see doing, so it may contain names, but no path of the machine and no value from a spec.
func wrap(doing string, err error) error { return wrapMessage(reason.Public(doing), err) }

// wrapMessage is like wrap for a description with a private part, which viewers do not see.
func wrapMessage(doing reason.Message, err error) error {
	if err == nil {
		return nil
	}
	text := strings.TrimPrefix(err.Error(), "Error response from daemon: ")
	wrapped := reason.Errorf("%s: %w", doing, engineError{text: text, err: err})
	if away(err) {
		return worker.Temporary(wrapped)
	}
	return wrapped
}

// lostConnection has the errors of a connection that has ended, or never came about.
var lostConnection = []error{
	io.EOF, io.ErrUnexpectedEOF, context.DeadlineExceeded, syscall.ECONNRESET, syscall.EPIPE, syscall.ECONNREFUSED,
}

// away reports whether the engine did not answer, as opposed to an answer with an error.
func away(err error) bool {
	if _, isNetwork := errors.AsType[net.Error](err); isNetwork {
		return true
	}
	if client.IsErrConnectionFailed(err) || cerrdefs.IsUnavailable(err) {
		return true
	}
	return slices.ContainsFunc(lostConnection, func(target error) bool { return errors.Is(err, target) })
}

// isMissingSource reports whether an engine has refused a bind mount because its source is missing. Docker and Podman
// say that in words alone.
func isMissingSource(err error) bool {
	return strings.Contains(err.Error(), "does not exist") || strings.Contains(err.Error(), "no such file")
}

// deniedPull matches what engines say when a registry wants a login. The errors of a pull come as text alone.
var deniedPull = lazyregexp.New(`(?i)access denied|denied:|unauthorized|authentication required|no basic auth`)

// loginHint adds advice about --with-registry-auth to the error of a pull that may have failed for lack of a login.
func loginHint(err error, auth string) error {
	if auth != "" || !deniedPull.MatchString(err.Error()) {
		return err
	}
	return reason.Errorf("%w (the service has no login: for a private image, deploy or update it with "+
		"--with-registry-auth)", err)
}

// busyPull matches what engines say when a registry is at its rate limit or out of order.
var busyPull = lazyregexp.New(`(?i)too ?many ?requests|status( code)?:? (429|5\d\d)\b|\bunavailable: |` +
	`service unavailable|bad gateway|gateway time-?out`)

// pullRemedy says what to do about an image that no node has and whose pull has failed.
func pullRemedy(err error) string {
	if busyPull.MatchString(err.Error()) {
		return "the registry is busy, so wait and deploy again"
	}
	return "build or load it on a manager, or push it to a registry"
}
