package rpc

import (
	"context"
	"time"
)

// Complaints is a name of version 0.1.
//
// Deprecated: Use LogLimiter.
type Complaints = LogLimiter

// NewComplaints is a name of version 0.1.
//
// Deprecated: Use NewLogLimiter.
var NewComplaints = NewLogLimiter

// CallBare is a name of version 0.1.
//
// Deprecated: Use CallAnonymous.
func (c *Client) CallBare(ctx context.Context, addr, path string, in, out any) error {
	return c.CallAnonymous(ctx, addr, path, in, out)
}

// Answers is a name of version 0.1.
//
// Deprecated: Use Acknowledges.
func (s *Server) Answers(nodeID, addr string, within time.Duration) bool {
	return s.Acknowledges(nodeID, addr, within)
}
