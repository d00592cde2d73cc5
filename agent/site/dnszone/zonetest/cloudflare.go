package zonetest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
)

// Cloudflare is a stand-in for three methods of Cloudflare's API, after its reference: List Zones, List DNS Records
// and Batch DNS Records. It also answers DNS queries for its records, without expanding wildcards.
type Cloudflare struct {
	*Server
	// Pending are zones whose domains do not use Cloudflare yet. Set it before the first request.
	Pending []string
	// Secondaries are the addresses of further name servers of the zones. Set it before the first request.
	Secondaries []string

	zones []string
	dns   *dns.Server

	mu               sync.Mutex
	records          []record
	requests, status int
}

type record struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Type    string `json:"type"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// NewCloudflare starts a stand-in for an account with some zones.
func NewCloudflare(t testing.TB, zones ...string) *Cloudflare {
	t.Helper()
	c, mux := &Cloudflare{zones: zones}, http.NewServeMux()
	mux.HandleFunc("GET /client/v4/zones", c.listZones)
	mux.HandleFunc("GET /client/v4/zones/{zone}/dns_records", c.listRecords)
	mux.HandleFunc("POST /client/v4/zones/{zone}/dns_records/batch", c.batch)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.requests++
		switch {
		case c.status != 0:
			fail(w, c.status, http.StatusText(c.status))
		case r.Header.Get("Authorization") != "Bearer "+Key:
			// Cloudflare does not repeat the token, but a client must not rely on that.
			fail(w, http.StatusForbidden, "Invalid access token: "+r.Header.Get("Authorization"))
		default:
			mux.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(api.Close)
	ln, started := listen(t), make(chan struct{})
	c.Server = &Server{Addr: ln.Addr().String(), Secret: []byte(Key + "\n"), provider: api.URL + "/client/v4",
		update: c.edit}
	c.dns = &dns.Server{Listener: ln, Handler: dns.HandlerFunc(c.answer), NotifyStartedFunc: func() { close(started) }}
	go func() { _ = c.dns.ActivateAndServe() }()
	<-started
	t.Cleanup(c.StopDNS)
	return c
}

// StopDNS closes the port for queries, as a firewall would.
func (c *Cloudflare) StopDNS() { _ = c.dns.Shutdown() }

// Fail has the API answer all requests with a status; 0 ends that.
func (c *Cloudflare) Fail(status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = status
}

// Requests counts those to the API.
func (c *Cloudflare) Requests() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests
}

// Proxy marks the records of a name as proxied.
func (c *Cloudflare) Proxy(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.records {
		c.records[i].Proxied = c.records[i].Proxied || c.records[i].Name == name
	}
}

func (c *Cloudflare) edit(rr dns.RR, remove bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := rr.Header()
	r := record{ID: rand.Text(), Name: strings.TrimSuffix(h.Name, "."), Type: dns.TypeToString[h.Rrtype],
		Content: strings.TrimSuffix(valueOf(rr), "."), TTL: int(h.Ttl)}
	c.records = slices.DeleteFunc(c.records, r.same)
	if !remove {
		c.records = append(c.records, r)
	}
	return nil
}

func (r record) same(o record) bool {
	return r.Name == o.Name && r.Type == o.Type && r.Content == o.Content
}

func (c *Cloudflare) answer(w dns.ResponseWriter, query *dns.Msg) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, q := new(dns.Msg).SetReply(query), query.Question[0]
	m.Authoritative = zoneOf(c.zones, q.Name) != ""
	for _, r := range c.records {
		if strings.EqualFold(r.Name+".", q.Name) && (r.Type == dns.TypeToString[q.Qtype] || r.Type == "CNAME") {
			if rr, err := dns.NewRR(fmt.Sprintf("%s %d %s %s", q.Name, r.TTL, r.Type, r.Content)); err == nil {
				m.Answer = append(m.Answer, rr)
			}
		}
	}
	_ = w.WriteMsg(m)
}

type object = map[string]any

func fail(w http.ResponseWriter, status int, message string) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(object{"success": false, "result": nil, "errors": []object{{
		"code": 1000, "message": "Request failed", "error_chain": []object{{"code": 1001, "message": message}},
	}}})
}

// page answers with the page of a list that a request asks for.
func page[T any](w http.ResponseWriter, r *http.Request, all []T, limit int) {
	n, _ := strconv.Atoi(cmp.Or(r.FormValue("page"), "1"))
	size, _ := strconv.Atoi(cmp.Or(r.FormValue("per_page"), "20"))
	if n < 1 || size < 1 || size > limit {
		fail(w, http.StatusBadRequest, "Invalid page")
		return
	}
	part := append([]T{}, all[min((n-1)*size, len(all)):min(n*size, len(all))]...)
	_ = json.NewEncoder(w).Encode(object{"success": true, "errors": []object{}, "result": part, "result_info": object{
		"page": n, "per_page": size, "count": len(part), "total_count": len(all),
	}})
}

func (c *Cloudflare) listZones(w http.ResponseWriter, r *http.Request) {
	var all []object
	for _, zone := range c.zones {
		all = append(all, object{"id": "id-" + zone, "name": zone, "status": "active",
			"name_servers": append([]string{c.Addr}, c.Secondaries...)})
	}
	for _, zone := range c.Pending {
		all = append(all, object{"id": "pending-" + zone, "name": zone, "status": "pending"})
	}
	page(w, r, all, 50)
}

func (c *Cloudflare) within(r *http.Request, name string) bool {
	return "id-"+zoneOf(c.zones, name) == r.PathValue("zone")
}

func (c *Cloudflare) listRecords(w http.ResponseWriter, r *http.Request) {
	page(w, r, slices.DeleteFunc(slices.Clone(c.records), func(o record) bool {
		return !c.within(r, o.Name) || o.Name != cmp.Or(r.FormValue("name.exact"), o.Name)
	}), 5000000)
}

// conflictsWith reports whether an existing record keeps r from being added.
func (r record) conflictsWith(existing record) bool {
	if r.same(existing) {
		return true
	}
	if existing.Name != r.Name {
		return false
	}
	return existing.Type == "NS" || (existing.Type == "CNAME" && r.Type != "TXT")
}

// batch makes all changes or none.
func (c *Cloudflare) batch(w http.ResponseWriter, r *http.Request) {
	var b struct{ Deletes, Patches, Posts []record }
	if err := json.NewDecoder(r.Body).Decode(&b); err != nil || len(b.Deletes)+len(b.Patches)+len(b.Posts) > 200 {
		fail(w, http.StatusBadRequest, "Invalid batch")
		return
	}
	next := slices.Clone(c.records)
	for _, old := range slices.Concat(b.Deletes, b.Patches) {
		i := slices.IndexFunc(next, func(o record) bool { return o.ID == old.ID && c.within(r, o.Name) })
		if i < 0 {
			fail(w, http.StatusNotFound, "Record does not exist.")
			return
		}
		next = slices.Delete(next, i, i+1)
	}
	for _, n := range slices.Concat(b.Patches, b.Posts) {
		validTTL := n.TTL == 1 || n.TTL >= 60 // 1 means automatic
		if !c.within(r, n.Name) || !validTTL || slices.ContainsFunc(next, n.conflictsWith) {
			fail(w, http.StatusBadRequest, "The record "+n.Name+" is invalid, or conflicts with another.")
			return
		}
		n.ID = cmp.Or(n.ID, rand.Text())
		next = append(next, n)
	}
	c.records = next
	_ = json.NewEncoder(w).Encode(object{"success": true, "errors": []object{}, "result": b})
}
