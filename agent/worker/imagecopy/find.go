package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// taskUnknownPause is how soon a node asks again while the managers do not know its new task.
var taskUnknownPause = ctxtime.Backoff{First: 10 * time.Millisecond, Max: 250 * time.Millisecond}

var (
	// errTaskUnknown: the manager does not know yet that this node has a task of the image.
	errTaskUnknown = errors.New("no task of this node is known to need it")
	// errNotThere: the manager has neither the image nor its record.
	errNotThere = errors.New("the engine does not have it")
)

// offer is a manager's answer to the question which image a name means.
type offer struct {
	Image
	// Fetched is set if the manager has only got the image for a service, so that no user has given it the name.
	Fetched bool `json:"Fetched,omitempty"`
	// Absent is set if the manager has only the image's record. MadeOn is the ID of the node that the record names.
	Absent bool   `json:"Absent,omitempty"`
	MadeOn string `json:"MadeOn,omitempty"`

	// isOffSite is set by locate if only the swarm's backups have the image.
	isOffSite bool
}

// named returns when the image got its name. Podman does not tell.
func (i Image) named() time.Time {
	if i.Tagged.IsZero() {
		return i.Created
	}
	return i.Tagged
}

// beats reports whether a name means o rather than other.
func (o offer) beats(other offer) bool {
	switch {
	case o.ID == other.ID && o.Absent != other.Absent:
		return other.Absent
	case o.Fetched != other.Fetched:
		return other.Fetched
	}
	return o.named().After(other.named())
}

// recorded returns the swarm's record of an image, or nil. Only managers have records.
func (x *Exchange) recorded(name string) *state.Image {
	if x.cfg.Recorded == nil {
		return nil
	}
	return x.cfg.Recorded(Name(name))
}

// ownOffer returns which image a name means according to this node's engine and the swarm's record.
func (x *Exchange) ownOffer(ctx context.Context, name string) (offer, error) {
	found, use, err := Lookup(ctx, x.cfg.Engine, name)
	if err != nil {
		return offer{}, err
	}
	own, record := offer{Image: found, Fetched: x.cfg.Fetched.onlyFetched(found)}, x.recorded(name)
	isPinned := DigestOf(name) != ""
	isLeftToRegistry := record == nil || (isPinned && !record.OnlyInSwarm(Name(name)))
	switch {
	case use == "" && isLeftToRegistry:
		return x.backedUp(name)
	case record == nil && x.isWithdrawn(own, name):
		return offer{}, errNotThere
	case record == nil, use != "" && !isPinned && x.isRenamed(own, record, name):
		return own, nil
	}
	if use == "" || (!isPinned && found.ID != record.ID) {
		found, use, err = Lookup(ctx, x.cfg.Engine, record.ID)
		if err != nil {
			return offer{}, err
		}
	}
	o := offer{Image: found, MadeOn: record.NodeID}
	isFromOtherEngine := !isPinned && found.ID != record.ID
	if use == "" || isFromOtherEngine {
		p := record.Platform
		o.Image = Image{ID: record.ID, Local: true, OS: p.OS, Architecture: p.Architecture, Variant: p.Variant}
		o.Absent = use == ""
	}
	if !isPinned {
		o.Tagged, o.Digests = record.Tags[Name(name)], record.Digests
	}
	o.Local = o.Local || record.OnlyInSwarm(Name(name))
	o.Unpushed = record.Unpushed(Name(name))
	return o, nil
}

// isRenamed reports whether a user has given a tag to an image in this node's engine after the tag was recorded, with a
// command that did not pass through the swarm's API.
func (x *Exchange) isRenamed(own offer, record *state.Image, tag string) bool {
	if own.ID == record.ID || own.Fetched {
		return false
	}
	if known := x.recorded(own.ID); known != nil && !own.named().After(known.At) {
		return false // an engine has one time for all of an image's tags, and this one is already recorded
	}
	return own.named().After(record.Tags[Name(tag)])
}

// isWithdrawn reports whether an image in this node's engine has a shared tag that was removed on another manager. The
// caller has checked that no record has that tag.
func (x *Exchange) isWithdrawn(own offer, tag string) bool {
	if !imagename.IsShared(tag) || DigestOf(tag) != "" {
		return false
	}
	record := x.recorded(own.ID)
	if record == nil || !slices.Contains(record.Names, Name(tag)) {
		return false
	}
	isTaggedAgain := !own.Fetched && own.named().After(record.At)
	return !isTaggedAgain
}

// Find asks the managers which image a name refers to.
func (x *Exchange) Find(ctx context.Context, name string) (Image, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for round := 0; ; round++ {
		found, err := x.findOnce(ctx, name)
		if !errors.Is(err, errTaskUnknown) {
			return found.Image, err
		}
		if ctxtime.Sleep(ctx, taskUnknownPause.Pause(round)) != nil {
			return Image{}, ErrNowhere
		}
	}
}

// findOnce returns the best of the managers' offers, including this node's if it is one.
func (x *Exchange) findOnce(ctx context.Context, name string) (offer, error) {
	offers, _, err := x.offers(ctx, name)
	if len(offers) == 0 {
		return offer{}, err
	}
	return best(offers), nil
}

func best(offers []offer) offer {
	found := offers[0]
	for _, o := range offers[1:] {
		if o.beats(found) {
			found = o
		}
	}
	return found
}

// offers asks the managers which image a name means. silent has the IDs of those that have not answered. The error is
// the one to report if there is no offer.
func (x *Exchange) offers(ctx context.Context, name string) (offers []offer, silent []string, _ error) {
	if own, err := x.ownOffer(ctx, name); err == nil {
		if !own.Absent && isExact(name, own.ID) {
			return []offer{own}, nil, nil
		}
		offers = append(offers, own)
	}
	managers := slices.DeleteFunc(slices.Clone(x.cfg.Peers()), func(p Peer) bool { return !p.Manager })
	// All nodes sort the managers in the same way, so that they choose the same of two equal offers.
	slices.SortFunc(managers, func(a, b Peer) int { return a.Addr.Compare(b.Addr) })
	found, errs := make([]offer, len(managers)), make([]error, len(managers))
	each(len(managers), func(i int) { found[i], errs[i] = x.askManager(ctx, managers[i].Addr, name) })
	result := ErrNowhere
	for i, err := range errs {
		switch {
		case err == nil:
			offers = append(offers, found[i])
		case errors.Is(err, errTaskUnknown):
			result = err
		case !errors.Is(err, errNotThere):
			x.log.Debug("ask a manager for an image", "image", name, "peer", managers[i].Hostname, "err", err)
			silent = append(silent, managers[i].ID)
		}
	}
	return offers, silent, result
}

// isExact reports whether a name can only mean the image with an ID: it has a digest, or is a tag that a deploy has
// made from that ID.
func isExact(name, id string) bool { return DigestOf(name) != "" || imagename.IsUnique(name, id) }

func (x *Exchange) askManager(ctx context.Context, manager netip.Addr, name string) (offer, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := x.request(ctx, http.MethodGet, manager, pathFind+"?"+url.Values{"name": {name}}.Encode())
	if err != nil {
		return offer{}, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusForbidden:
		return offer{}, errTaskUnknown
	case http.StatusNotFound:
		return offer{}, errNotThere
	default:
		return offer{}, errors.New(resp.Status)
	}
	var found offer
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&found); err != nil {
		return offer{}, fmt.Errorf("read the answer: %w", err)
	}
	if !validID(found.ID) {
		return offer{}, errors.New("the answer names no image")
	}
	return found, nil
}

// serveFind returns the image that a name refers to.
func (x *Exchange) serveFind(w http.ResponseWriter, r *http.Request) {
	name := r.FormValue("name")
	if from, known := x.caller(r); !known || !x.mayFind(from, name) {
		http.Error(w, "managers tell a node about the images of its tasks, and nobody else does", http.StatusForbidden)
		return
	}
	switch found, err := x.ownOffer(r.Context(), name); {
	case errors.Is(err, errNotThere):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadGateway)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found)
	}
}

// mayFind reports whether this node may tell another one which image a name refers to.
func (x *Exchange) mayFind(from Peer, name string) bool {
	if x.cfg.Runs == nil {
		return false
	}
	return from.Manager || x.cfg.Runs(from.ID, name)
}
