package site

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// Tasks are equally near if their distances differ by less than nearMargin and a quarter of the shorter one.
	nearMargin = 5 * time.Millisecond
	// The estimate of how long answers take begins at firstTypical, and stays above minTypical.
	firstTypical, minTypical = 10 * time.Millisecond, time.Millisecond
	// A task counts as silent after silentFactor times that estimate, but not before minPatience.
	silentFactor = 8
	minPatience  = 250 * time.Millisecond
)

// balancer chooses among the tasks of a route.
type balancer struct {
	turn atomic.Uint32
	// median estimates how long the tasks take for a successful answer, without the round trip to their nodes. All
	// tasks share one estimate, so that a task gains nothing by quick errors. Zero stands for firstTypical.
	median atomic.Int64
}

func (b *balancer) typical() time.Duration {
	return cmp.Or(time.Duration(b.median.Load()), firstTypical)
}

// patience is how long a task may owe an answer before others are preferred.
func (b *balancer) patience() time.Duration { return max(silentFactor*b.typical(), minPatience) }

// note records the status of a task's answer, or 0 if the task has broken the connection. A success moves the median
// one fixed step towards its duration, so a long poll moves it no further than any other request.
func (b *balancer) note(t *task, status int, began, now time.Time) {
	took, typical := now.Sub(began), b.typical()
	distance := t.answered(now, status, 2*typical-took)
	if status == 0 || status >= http.StatusBadRequest {
		return
	}
	step := typical / 16
	if took-distance < typical {
		step = -step
	}
	b.median.Store(int64(max(typical+step, minTypical)))
}

// pick returns a task that has not been tried, or nil. Among the healthiest tasks (the lowest rank) it chooses the task
// that is likely to answer first, by its round-trip time and its open requests. Equal tasks take turns. A silent task
// that is due for a trial request comes before all others.
func (b *balancer) pick(tasks, tried []*task, now time.Time) *task {
	type candidate struct {
		task *task
		view
	}
	patience := b.patience()
	best := make([]candidate, 0, 8)
	nearest := time.Duration(math.MaxInt64)
	for _, t := range tasks {
		if slices.Contains(tried, t) {
			continue
		}
		v := t.look(now, patience)
		if v.trial && t.claimTrial(now) {
			return t
		}
		if len(best) > 0 && v.rank < best[0].rank {
			best, nearest = best[:0], v.distance
		}
		if len(best) == 0 || v.rank == best[0].rank {
			best = append(best, candidate{t, v})
			nearest = min(nearest, v.distance)
		}
	}
	typical := b.typical()
	equal := best[:0] // the candidates with the least cost
	least := time.Duration(math.MaxInt64)
	for _, c := range best {
		cost := time.Duration(c.load) * typical
		if further := c.distance - nearest; further >= nearMargin+nearest/4 {
			cost += further
		}
		if cost < least {
			equal, least = equal[:0], cost
		}
		if cost == least {
			equal = append(equal, c)
		}
	}
	if len(equal) == 0 {
		return nil
	}
	return equal[b.turn.Add(1)%uint32(len(equal))].task
}

// affinity is what ties a client of a sticky site to a task.
type affinity struct {
	cookie string // the value; empty if the client has sent none
	client netip.Addr
}

// pickSticky returns the task that a client's cookie names. Without one it is the task that all nodes choose for the
// client's address (rendezvous hashing), because some clients keep no cookies. The client's session is at that task, so
// it stays there, however slow the task seems, for as long as the task takes connections.
func (b *balancer) pickSticky(tasks, tried []*task, a affinity, now time.Time) *task {
	var found *task
	var highest string
	for _, t := range tasks {
		v := t.look(now, math.MaxInt64)
		if a.cookie != "" && a.cookie == digest(t.id) {
			// A new cookie ends the session for good, so the client moves only if the task's node is unreachable, or
			// the task has refused this very request.
			refusedThis := v.rank == refused && slices.Contains(tried, t)
			if !v.unreachable && !refusedThis {
				return t
			}
		}
		if weight := digest(t.id + a.client.String()); v.rank != refused && weight > highest {
			found, highest = t, weight
		}
	}
	if found == nil {
		return b.pick(tasks, tried, now)
	}
	return found
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// cookieName is the name of a sticky site's cookie. The paths of one host may have different tasks.
func (s *site) cookieName() string { return "meshswarm-" + digest(s.Route())[:6] }

// affinity returns nil unless the request's site is sticky.
func (e *exchange) affinity() *affinity {
	if !e.site.Sticky {
		return nil
	}
	a := &affinity{client: e.clientAddr()}
	if c, err := e.in.Cookie(e.site.cookieName()); err == nil {
		a.cookie = c.Value
	}
	return a
}

// stick sets the cookie that brings the client back to the task that has answered.
func (e *exchange) stick(resp *http.Response, a *affinity) {
	if value := digest(e.task.id); value != a.cookie {
		cookie := http.Cookie{
			Name: e.site.cookieName(), Value: value, Path: cmp.Or(e.site.Path, "/"),
			HttpOnly: true, Secure: e.secure(), SameSite: http.SameSiteLaxMode,
		}
		resp.Header.Add("Set-Cookie", cookie.String())
	}
}
