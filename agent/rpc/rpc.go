package rpc

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/secrets"
)

// Protocols on the control port, by ALPN.
const (
	ProtoRaft   = "meshswarm-raft-2"
	ProtoRelay  = "meshswarm-relay"
	ProtoTunnel = "meshswarm-tunnel"
	ProtoHTTP   = "h2"
)

// Access says which callers a route is for.
type Access int

// Kinds of access. All but AccessAnyone require a certificate of the swarm, and ServerConfig.Allowed decides.
const (
	AccessAnyone  Access = iota // no certificate needed
	AccessMember                // any node of the swarm
	AccessManager               // a manager of the swarm
	AccessRaft                  // a manager that opens a raft stream
)

// String names the access in logs.
func (a Access) String() string {
	return [...]string{"anyone", "member", "manager", "raft"}[a]
}

// Error is an error that the control port answers with: an HTTP status, a code for programs and a sentence for users.
// For errors.Is two Errors are equal if their codes are.
type Error struct {
	Status  int    `json:"-"`
	Code    string `json:"code"`
	Message string `json:"message"`
	// Leader is the leader's control address. It is set only with ErrNotLeader.
	Leader string `json:"leader,omitempty"`
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// Is implements errors.Is.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other.Code == e.Code
}

// With returns the same error with a longer message.
func (e *Error) With(format string, args ...any) *Error {
	more := *e
	more.Message = e.Message + ": " + fmt.Sprintf(format, args...)
	return &more
}

// Errors that both sides know.
var (
	// ErrNotLeader: call the manager in Leader, or another one if it is empty.
	ErrNotLeader     = newError(http.StatusMisdirectedRequest, "not_leader", "this manager is not the leader")
	ErrUnavailable   = newError(http.StatusServiceUnavailable, "unavailable", "manager is not ready")
	ErrNoCertificate = newError(http.StatusUnauthorized, "no_certificate",
		"this needs a node certificate: join the swarm first")
	ErrForbidden = newError(http.StatusForbidden, "forbidden", "this node may not do that")
	// ErrRemoved: the node was removed from the swarm, for good.
	ErrRemoved = newError(http.StatusForbidden, "removed",
		"this node was removed from the swarm: `meshswarm leave --force`, then join again")
	// ErrUnknownNode: the manager's store does not have the node, perhaps not yet.
	ErrUnknownNode = newError(http.StatusForbidden, "unknown_node", "this manager does not know the node")
	ErrBadToken    = newError(http.StatusForbidden, "bad_token",
		"the join token is not valid (any more), and a valid join token is necessary: get the present one with "+
			"`meshswarm join-token worker` on a manager")
	// ErrOutdated: the caller's program is too old for this swarm.
	ErrOutdated = newError(http.StatusForbidden, "outdated",
		"this node's meshswarm is older than its swarm allows: install the version that the managers run")
	ErrBadRequest = newError(http.StatusBadRequest, "bad_request", "bad request")
	ErrNotFound   = newError(http.StatusNotFound, "not_found", "not found")
	ErrTooMany    = newError(http.StatusTooManyRequests, "too_many", "too many requests")
)

func newError(status int, code, message string) *Error {
	return &Error{Status: status, Code: code, Message: message}
}

// NotLeader returns ErrNotLeader with the leader's address ("" if unknown).
func NotLeader(leader string) *Error {
	e := *ErrNotLeader
	e.Leader = leader
	if leader != "" {
		e.Message += ": the leader is at " + leader
	} else {
		e.Message += ", and there is none at present"
	}
	return &e
}

// Unavailable returns ErrUnavailable for a manager that is ready, while something that it needs for the request is not.
func Unavailable(err error) *Error {
	e := *ErrUnavailable
	e.Message = err.Error()
	return &e
}

// maxBody limits the body of a plain request or answer.
const maxBody = 1 << 20

// WriteError answers a request with err. An error that is not an *Error becomes a 500 with its text.
func WriteError(w http.ResponseWriter, err error) {
	var e *Error
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &e):
	case errors.As(err, &tooLarge):
		e = newError(http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("request is larger than %d bytes", tooLarge.Limit))
	default:
		e = newError(http.StatusInternalServerError, "internal", err.Error())
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(e.Status)
	_ = json.NewEncoder(w).Encode(e)
}

// WriteJSON answers a request with v.
func WriteJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

// ReadJSON reads the body of a request. Its errors are ErrBadRequest or "too large".
func ReadJSON(r *http.Request, v any) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return fmt.Errorf("read request: %w", err)
	}
	if err := jsonbody.Unmarshal(body, v); err != nil {
		return ErrBadRequest.With("%v", err)
	}
	return nil
}

// readError returns the *Error in an answer with an error status.
func readError(resp *http.Response) error {
	e := &Error{}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err := json.Unmarshal(body, e); err != nil || e.Message == "" {
		e = &Error{Code: "http", Message: "manager answered " + resp.Status}
	}
	e.Status = resp.StatusCode
	return e
}

// JoinRequest requests membership. The token determines the role.
type JoinRequest struct {
	Token    string `json:"token"`
	CSR      []byte `json:"csr"`
	Hostname string `json:"hostname,omitempty"`
	// Availability is active when empty.
	Availability string            `json:"availability,omitempty"`
	Labels       map[string]string `json:"labels,omitempty"`
	// ControlAddr is host:port of the node's own control port, if it becomes a manager.
	ControlAddr string `json:"controlAddr,omitempty"`
}

// JoinResponse has what a new member needs.
type JoinResponse struct {
	NodeID      string       `json:"nodeID"`
	SwarmID     string       `json:"swarmID"`
	Role        secrets.Role `json:"role"`
	Certificate []byte       `json:"certificate"`
	// Roots are the certificates of the CAs that the node must trust.
	Roots []byte `json:"roots"`
	// Managers are the control addresses of all managers, the answering one first.
	Managers     []string `json:"managers"`
	DataPathPort uint16   `json:"dataPathPort,omitempty"`
	// RemoteAddr is the address that the joining node was seen with.
	RemoteAddr string `json:"remoteAddr,omitempty"`
	// Lock seals a manager's key.
	Lock secrets.Lock `json:"lock,omitzero"`
}
