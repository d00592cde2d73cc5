package dnszone

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/retryafter"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// maxResponse limits an answer in bytes, and maxPages the answers that make up a list.
	maxResponse, maxPages = 16 << 20, 200
	// zonesAge is how long the list of zones is used for a zone that it lacks.
	zonesAge = 20 * time.Second
	// blockedFor is how long Cloudflare blocks an account that has exceeded its rate limit.
	blockedFor = 5 * time.Minute

	permissions = "the permissions Zone:Read and DNS:Edit for the zone"
)

var (
	apiToken = lazyregexp.New(`^[A-Za-z0-9_.-]+$`)
	// globalKey has the two forms of an account's Global API Key, which the dashboard shows beside the tokens.
	globalKey = lazyregexp.New(`^cfk_|^[0-9a-f]{37}$`)
)

// cloudflare is a client of version 4 of Cloudflare's API.
type cloudflare struct {
	provider   *Provider
	api, token string
	zones      atomic.Pointer[zoneList]
	// blocked is the end of a pause that Cloudflare has asked for.
	blocked atomic.Pointer[time.Time]
}

type zoneList struct {
	all  []cloudflareZone
	read time.Time
}

type cloudflareZone struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	Status  string   `json:"status"`
	Servers []string `json:"name_servers"`
}

type cloudflareRecord struct {
	ID      string `json:"id,omitempty"`
	Name    string `json:"name,omitempty"`
	Type    string `json:"type,omitempty"`
	Content string `json:"content,omitempty"`
	TTL     int    `json:"ttl,omitempty"`
	Proxied bool   `json:"proxied,omitempty"`
}

func newCloudflare(p *Provider, api, token string) (*cloudflare, error) {
	if len(token) < 20 || len(token) > 256 || !apiToken.MatchString(token) {
		return nil, errors.New("it must contain an API token of Cloudflare, and nothing else")
	} else if globalKey.MatchString(token) {
		return nil, errors.New("it contains a Global API Key: create an API token with " + permissions)
	}
	return &cloudflare{provider: p, api: api, token: token}, nil
}

// call makes a request, decodes its result, and returns the length of the whole list, if it is one.
func (c *cloudflare) call(ctx context.Context, method, path string, body []byte, result any) (int, error) {
	limited := errors.New("the account has exceeded Cloudflare's rate limit")
	if end := c.blocked.Load(); end != nil && time.Now().Before(*end) {
		return 0, limited
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.api+path, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", "application/json")
	transport := &http.Transport{DialContext: c.provider.Dial, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // a handshake that hangs would outlive ctx
	resp, err := transport.RoundTrip(req)  // it follows no redirect, which could take the token elsewhere
	if err != nil {
		return 0, fmt.Errorf("reach Cloudflare: %s", c.clean(err.Error()))
	}
	defer resp.Body.Close()
	var answer struct {
		Success bool
		Errors  []struct {
			Message string
			Chain   []struct{ Message string } `json:"error_chain"`
		}
		Result json.RawMessage
		Info   struct {
			Total int `json:"total_count"`
		} `json:"result_info"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&answer)
	words := fmt.Sprint("status ", resp.StatusCode)
	if len(answer.Errors) > 0 {
		words = answer.Errors[0].Message
		for _, cause := range answer.Errors[0].Chain { // without it, many errors say only "DNS Validation Error"
			words += ": " + cause.Message
		}
		words = c.clean(words)
	}
	switch status := resp.StatusCode; {
	case status == http.StatusTooManyRequests:
		pause := cmp.Or(retryafter.Pause(resp.Header, time.Now()), blockedFor)
		c.blocked.Store(new(time.Now().Add(min(pause, blockedFor))))
		return 0, limited
	case status == http.StatusBadRequest && body != nil:
		return 0, fmt.Errorf("the API of Cloudflare %w: %s", errRejected, words)
	case status == http.StatusBadRequest, status == http.StatusUnauthorized, status == http.StatusForbidden:
		return 0, fmt.Errorf("the token is not accepted by Cloudflare (%s): it needs %s", words, permissions)
	case err != nil || !answer.Success || json.Unmarshal(answer.Result, result) != nil:
		return 0, fmt.Errorf("the API of Cloudflare has failed: %s", words)
	}
	return answer.Info.Total, nil
}

// clean shortens a text from Cloudflare or the network for an error, and removes the token.
func (c *cloudflare) clean(text string) string {
	return reason.Clip(strings.ReplaceAll(text, c.token, "…"), 200)
}

// list reads all pages of a path with a query.
func list[T any](ctx context.Context, c *cloudflare, path string) (all []T, err error) {
	for page := 1; page <= maxPages; page++ {
		var part []T
		total, err := c.call(ctx, http.MethodGet, fmt.Sprint(path, "&page=", page), nil, &part)
		all = append(all, part...)
		if err != nil || len(all) >= total || len(part) == 0 {
			return all, err
		}
	}
	return nil, fmt.Errorf("a list of Cloudflare has more than %d pages", maxPages)
}

// beats reports whether z is a better match for a host than o. An active zone wins, because resolvers do not use a zone
// that is pending or has moved. Otherwise the longer name wins.
func (z cloudflareZone) beats(o cloudflareZone) bool {
	if (z.Status == "active") != (o.Status == "active") {
		return z.Status == "active"
	}
	return len(z.Name) > len(o.Name)
}

// find returns the best zone that contains a host.
func (c *cloudflare) find(ctx context.Context, host string) (best cloudflareZone, err error) {
	zones := cmp.Or(c.zones.Load(), &zoneList{})
	for _, z := range zones.all {
		if sitespec.Within(host, z.Name) && z.beats(best) {
			best = z
		}
	}
	if best.ID != "" {
		return best, nil
	} else if time.Since(zones.read) < zonesAge {
		return best, ErrNoZone
	}
	all, err := list[cloudflareZone](ctx, c, "/zones?per_page=50")
	if err != nil {
		return best, err
	}
	c.zones.Store(&zoneList{all, time.Now()})
	return c.find(ctx, host)
}

func (c *cloudflare) zone(ctx context.Context, host string) (string, error) {
	z, err := c.find(ctx, host)
	return z.Name, err
}

func (c *cloudflare) servers(ctx context.Context, zone string) (all []string, err error) {
	z, err := c.find(ctx, zone)
	for _, server := range z.Servers {
		all = append(all, withPort(server))
	}
	return all, err
}

func (c *cloudflare) alias(ctx context.Context, zone, name string) (string, error) {
	if z, err := c.find(ctx, zone); err != nil || z.Status != "active" {
		return "", cmp.Or(err, ErrNoZone)
	}
	var names []string
	for above := name; len(above) > len(zone); _, above, _ = strings.Cut(above, ".") {
		names = append(names, above)
	}
	found, err := c.lookup(ctx, zone, names, nil)
	if slices.ContainsFunc(found, func(r record) bool { return r.kind == "NS" }) { // the name is delegated
		return "", ErrNoZone
	}
	return aliasIn(found, name), err
}

// lookup reads the whole zone if there is more than one name, because Cloudflare limits the number of requests, but
// hardly their size.
func (c *cloudflare) lookup(
	ctx context.Context, zone string, names []string, _ func(string) []string,
) (found []record, err error) {
	z, err := c.find(ctx, zone)
	if err != nil {
		return nil, err
	}
	path := "/zones/" + url.PathEscape(z.ID) + "/dns_records?per_page=5000"
	if len(names) == 1 {
		path += "&name.exact=" + url.QueryEscape(names[0])
	}
	all, err := list[cloudflareRecord](ctx, c, path)
	if err != nil {
		c.zones.Store(nil) // the zone may have another ID by now
		return nil, err
	}
	for _, r := range all {
		if a, err := netip.ParseAddr(r.Content); r.Type == "AAAA" && err == nil {
			r.Content = a.String()
		} else if r.Type == "TXT" {
			r.Content = strings.Trim(r.Content, `"`) // the quotes are optional
		}
		if slices.Contains(names, plain(r.Name)) {
			found = append(found, record{plain(r.Name), r.Type, r.Content, time.Duration(r.TTL) * time.Second, r.ID,
				r.Proxied})
		}
	}
	return found, nil
}

func (c *cloudflare) change(ctx context.Context, zone string, remove, add []record) error {
	z, err := c.find(ctx, zone)
	if err != nil {
		return err
	}
	batch := map[string][]cloudflareRecord{}
	for _, r := range remove {
		batch["deletes"] = append(batch["deletes"], cloudflareRecord{ID: r.id})
	}
	for _, r := range add {
		out := cloudflareRecord{ID: r.id, Name: r.name, Type: r.kind, Content: r.data, TTL: int(r.ttl.Seconds())}
		if r.kind == "TXT" {
			out.Content = `"` + r.data + `"`
		}
		if r.id != "" {
			batch["patches"] = append(batch["patches"], out)
		} else {
			batch["posts"] = append(batch["posts"], out)
		}
	}
	body, err := json.Marshal(batch)
	if err == nil {
		_, err = c.call(ctx, http.MethodPost, "/zones/"+url.PathEscape(z.ID)+"/dns_records/batch", body, new(any))
	}
	return err
}
