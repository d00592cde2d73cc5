package api

import "time"

// SiteStats describes the requests of a site, on all nodes together.
type SiteStats struct {
	// Route is HOST[/PATH].
	Route     string `json:"Route"`
	ServiceID string `json:"ServiceID"`
	// URL is the site's address for a browser.
	URL string `json:"URL"`
	// Requests are per second. Errors are those of them with a status of 500 or more.
	Requests float64 `json:"Requests"`
	Errors   float64 `json:"Errors"`
	// Latency is the mean time until a response begins, in seconds; 0 without requests.
	Latency float64 `json:"Latency"`
	// Abandoned are the requests per second whose clients have left before the response began.
	Abandoned float64 `json:"Abandoned,omitempty"`
	// HungTask is the ID of a task that has let several clients run into the site's timeout, and has answered none
	// since. Cause is then CauseTimeout.
	HungTask string `json:"HungTask,omitempty"`
	// Cause is one of the constants below if that explains the last of the Errors.
	Cause string `json:"Cause,omitempty"`
	// OneClient is set if, on each node, the latest Errors all came from a single client.
	OneClient bool `json:"OneClient,omitempty"`
	// FailsProbe is set if a node has then sent its own request for the site's URL, and that has failed, too.
	FailsProbe bool `json:"FailsProbe,omitempty"`
	// GatewayErrors are the responses with status 502 or 504, except those of tasks that were still starting.
	// WithoutTask are the requests that have found no task.
	GatewayErrors RecentFailures `json:"GatewayErrors,omitzero"`
	WithoutTask   RecentFailures `json:"WithoutTask,omitzero"`
	// NeedsTask is set unless the site is a redirect, has a fixed status, or belongs to a stack that is stopped.
	NeedsTask bool `json:"NeedsTask,omitempty"`
	// Limited are the requests per second that a rate limit has refused. They are no part of Requests.
	Limited float64 `json:"Limited,omitempty"`
	// LimitsProxy is set if, in the last ten minutes, such a request had X-Forwarded-For from an untrusted address.
	LimitsProxy bool `json:"LimitsProxy,omitempty"`
}

// FailureWindow is the time that RecentFailures covers.
const FailureWindow = time.Hour

// RecentFailures describes the requests of a site that have failed in some way.
type RecentFailures struct {
	Count uint64 `json:"Count"`
	// Age is the time since the latest one, in seconds, and Cause is why that has failed.
	Age   float64 `json:"Age"`
	Cause string  `json:"Cause,omitempty"`
	// OneClient is set if, on each node, they all came from a single client.
	OneClient bool `json:"OneClient,omitempty"`
}

// Causes of a site's errors.
const (
	// CauseAuth: the authentication service has failed.
	CauseAuth = "auth"
	// CauseHandshake: TLS with the task has failed. CauseNoAnswer: it has taken the request, and sent no response.
	CauseHandshake = "handshake"
	CauseNoAnswer  = "no answer"
	CauseTimeout   = "timeout"
	// CauseTask: the task itself has answered with the error.
	CauseTask = "task"
	// CauseNode: the node has answered without asking a task, for example because of a limit of its own.
	CauseNode = "node"
	// CauseNoTask: the service has no task that serves.
	CauseNoTask = "no task"
	// CauseRefused: the task refuses connections. CauseStarting: so does a new task that has not served yet.
	// CauseUnreachable: no connection has come about in time, or no path leads to the task's node.
	CauseRefused     = "refused"
	CauseStarting    = "starting"
	CauseUnreachable = "unreachable"
)

// LatencyBounds are the upper bounds of all but the last of SiteCounts.Buckets. They never change.
var LatencyBounds = [...]time.Duration{
	5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

// SiteCounts are the totals of a site, as a node reports them to the managers.
type SiteCounts struct {
	Route string `json:"Route"`
	// Buckets has the requests by the time until their responses began. Each request is in one of them.
	Buckets [len(LatencyBounds) + 1]uint64 `json:"Buckets"`
	// Latency is the sum of these times, in nanoseconds.
	Latency uint64 `json:"Latency"`
	Errors  uint64 `json:"Errors,omitempty"`
	// Abandoned, Cause, OneClient and TimingOut are as Abandoned, Cause, OneClient and HungTask in SiteStats.
	Abandoned uint64 `json:"Abandoned,omitempty"`
	Cause     string `json:"Cause,omitempty"`
	OneClient bool   `json:"OneClient,omitempty"`
	TimingOut string `json:"TimingOut,omitempty"`
	// FailsProbe is as in SiteStats.
	FailsProbe bool `json:"FailsProbe,omitempty"`
	// GatewayErrors and WithoutTask are as in SiteStats.
	GatewayErrors RecentFailures `json:"GatewayErrors,omitzero"`
	WithoutTask   RecentFailures `json:"WithoutTask,omitzero"`
	// Limited and LimitsProxy are as in SiteStats. Those requests are in none of the Buckets.
	Limited     uint64 `json:"Limited,omitempty"`
	LimitsProxy bool   `json:"LimitsProxy,omitempty"`
}

// Requests returns the number of all requests, except those that a rate limit has refused.
func (c SiteCounts) Requests() (n uint64) {
	for _, b := range c.Buckets {
		n += b
	}
	return n
}

// ClosedPort is a port for sites that a node cannot open.
type ClosedPort struct {
	NodeID string `json:"NodeID"`
	Port   uint16 `json:"Port"`
	Error  string `json:"Error"`
	// Privileged: the node's account may not open so low a port.
	Privileged bool `json:"Privileged,omitempty"`
}
