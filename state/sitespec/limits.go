package sitespec

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// largestMaxBody keeps sizes exact, although they are parsed as floating-point numbers.
const largestMaxBody = units.PiB

func parseStatus(text string) (string, error) {
	status, err := strconv.Atoi(text)
	if err != nil || status < http.StatusBadRequest || http.StatusText(status) == "" {
		return "", errors.New("write a standard HTTP status from 400 to 599, such as 403, 404 or 410")
	}
	return text, nil
}

// parseSize returns the number of bytes. As in Compose files and in nginx, all units are powers of 1024.
func parseSize(text string) (string, error) {
	size, err := units.RAMInBytes(text)
	switch {
	case text == "0":
		return "", errors.New("0 is ambiguous: leave out the option for no limit")
	case err != nil || size < 1 || size > largestMaxBody:
		return "", errors.New("write a size such as 512k, 10m or 1GB")
	}
	return strconv.FormatInt(size, 10), nil
}

// formatSize writes a size exactly, in the largest unit that allows it.
func formatSize(size int64) string {
	unit := ""
	for _, larger := range []string{"k", "m", "g", "t"} {
		if size%units.KiB != 0 {
			break
		}
		size, unit = size/units.KiB, larger
	}
	return strconv.FormatInt(size, 10) + unit
}

// maxRate limits the N of a rate.
const maxRate = 1_000_000

var ratePeriods = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour}

func parseRate(text string) (string, error) {
	count, unit, _ := strings.Cut(text, "/")
	n, err := strconv.ParseUint(count, 10, 64)
	switch {
	case err == nil && n == 0:
		return "", errors.New("0 is ambiguous: leave out the option for no limit, or block the site with status=403")
	case err != nil || ratePeriods[unit] == 0:
		return "", errors.New("write the requests per second, minute or hour as N/s, N/m or N/h, such as 600/m")
	case n > maxRate:
		return "", fmt.Errorf("the number of requests can be at most %d", maxRate)
	}
	return fmt.Sprint(n, "/", unit), nil
}

// RateLimit returns the parts of Rate: a client may send that many requests at once, and regains them within the
// period. Both are 0 for a site without a rate.
func (s Site) RateLimit() (requests int, period time.Duration) {
	if _, err := parseRate(s.Rate); err != nil {
		return 0, 0
	}
	count, unit, _ := strings.Cut(s.Rate, "/")
	requests, _ = strconv.Atoi(count)
	return requests, ratePeriods[unit]
}

// statusOptions are the options that have an effect on a site with a fixed status.
var statusOptions = []string{"status", "http", "log", "cert", "key", "standby", "hsts", "header", "default", "dns"}

// checkStatus refuses what contradicts the option status.
func (s Site) checkStatus() error {
	if s.Status == 0 {
		return nil
	}
	var extra []string
	if s.Port != 0 {
		extra = append(extra, "the port")
	}
	for _, o := range siteOptions {
		if o.values(&s) != nil && !slices.Contains(statusOptions, o.name) {
			extra = append(extra, o.name)
		}
	}
	if extra == nil {
		return nil
	}
	return fmt.Errorf("with status, the node gives every client the same answer, and no request reaches a task: "+
		"leave out %s", strings.Join(extra, ", "))
}

// blockInPlainHTTP gives the option http to the blocked paths of hosts whose other sites all have it. Otherwise
// blocking a path would make the swarm order a certificate, and open the HTTPS port.
func blockInPlainHTTP(sites []Site) {
	isBlockedPath := func(s Site) bool {
		asksForHTTPS := s.Cert != "" || s.HSTS
		return s.Status != 0 && s.Path != "" && !asksForHTTPS
	}
	if !slices.ContainsFunc(sites, isBlockedPath) {
		return
	}
	plain := map[string]bool{}
	for _, s := range sites {
		if !isBlockedPath(s) {
			soFar, seen := plain[s.Host]
			plain[s.Host] = s.HTTP && (soFar || !seen)
		}
	}
	for i, s := range sites {
		if isBlockedPath(s) && plain[s.Host] {
			sites[i].HTTP = true
		}
	}
}
