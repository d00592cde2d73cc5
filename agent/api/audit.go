package api

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode"
)

// AuditFile is the name of the audit log in a node's data directory.
const AuditFile = "audit.log"

// MaxAuditText limits each text of an AuditEntry, in characters.
const MaxAuditText = 128

// AuditEntry is one requested change. It has nothing of the request's body.
type AuditEntry struct {
	Time time.Time `json:"Time"`
	// Who is an account, a user or the name in a certificate, depending on Via (access.ViaSocket and so on).
	Who string `json:"Who"`
	Via string `json:"Via"`
	// From is the caller's IP address; empty on the socket.
	From string `json:"From,omitempty"`
	// Action is like "service update", and Object the name or ID of what it is about, if that is known.
	Action string `json:"Action"`
	Object string `json:"Object,omitempty"`
	// Status is the response's HTTP status; 0 for a stream, which is recorded before it begins, and for a step of
	// a deploy whose result the leader has not learned.
	Status int `json:"Status,omitempty"`
}

// Printable returns the entry with texts that are safe on a terminal, whatever node has sent it.
func (e AuditEntry) Printable() AuditEntry {
	e.Who = printable(e.Who)
	e.Via = printable(e.Via)
	e.From = printable(e.From)
	e.Action = printable(e.Action)
	e.Object = printable(e.Object)
	return e
}

// printable shortens a text, and replaces what a terminal would not print.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, fmt.Sprintf("%.*s", MaxAuditText, text))
}

// Audit returns a node's audit log. tail is a number of entries, or empty for all.
func (c Client) Audit(ctx context.Context, node, tail string) ([]AuditEntry, error) {
	return Ask[[]AuditEntry](ctx, c, RouteNodeAudit.For(node, "tail", tail))
}
