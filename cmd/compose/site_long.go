package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/spelling"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// The keys of a site in the long form, by the kind of their values. Every key except those in siteRoute stands for an
// option of the site.
var (
	siteRoute = []string{"host", "path", "port"}
	siteFlags = []string{
		"http", "strip", "h2c", "log", "standby", "tls", "sticky", "compress", "hsts", "default", "dns", "public",
		"passive",
	}
	siteTexts = []string{"redirect", "auth", "cert", "key", "timeout", "auth_url", "status", "max_body", "rate"}
	siteLists = []string{"allow", "auth_headers"}
	siteMaps  = []string{"headers", "request_headers"}
)

// longSite reads a site that is a mapping. It reports each mistake with the path of its value in the mapping.
func longSite(item map[string]any, report func(err error, path ...string)) (site sitespec.Site) {
	for _, key := range slices.Sorted(maps.Keys(item)) {
		value, option := item[key], strings.ReplaceAll(strings.Replace(key, "headers", "header", 1), "_", "-")
		set := func(text string, err error, path ...string) {
			if err == nil {
				err = site.SetOption(option, sitespec.NormalizeOption(option, text), true)
			}
			report(err, append([]string{key}, path...)...)
		}
		switch {
		case slices.Contains(siteRoute, key):
			report(setRoute(&site, key, value), key)
		case slices.Contains(siteFlags, key):
			report(setFlag(&site, key, value), key)
		case slices.Contains(siteTexts, key):
			set(oneValue(key, value))
		case slices.Contains(siteLists, key):
			if len(listOf(value)) == 0 { // without allow, everybody is admitted
				report(fmt.Errorf("%s is empty: list something, or leave it out", key), key)
			}
			for _, one := range listOf(value) {
				text, err := oneValue("an item of "+key, one)
				set(text, err, fmt.Sprint(one))
			}
		case slices.Contains(siteMaps, key):
			headers, ok := value.(map[string]any)
			if !ok && value != nil {
				report(fmt.Errorf("%s must be a mapping: write `NAME: VALUE` for each header", key), key)
			}
			for _, name := range slices.Sorted(maps.Keys(headers)) {
				if strings.Contains(name, ":") {
					report(fmt.Errorf("%q is not a valid header name", name), key, name)
				} else if len(listOf(headers[name])) == 0 {
					set(name+":", nil, name)
				}
				for _, one := range listOf(headers[name]) {
					text, err := oneValue("the header "+name, one)
					set(name+":"+text, err, name)
				}
			}
		default:
			report(unknownSiteKey(key), key)
		}
	}
	if _, ok := item["host"]; !ok {
		report(errors.New("a site needs the key host"))
	} else if _, ok := item["port"]; !ok && item["redirect"] == nil && item["status"] == nil {
		report(errors.New("a site needs the key port, with the port on which the tasks listen"))
	}
	return site
}

func unknownSiteKey(key string) error {
	keys := slices.Concat(siteRoute, siteFlags, siteTexts, siteLists, siteMaps)
	if hint := spelling.DidYouMean("", key, keys); hint != "" {
		return fmt.Errorf("unknown key %q%s", key, hint)
	}
	return fmt.Errorf("unknown key %q: valid keys are %s", key, strings.Join(keys, ", "))
}

func setRoute(site *sitespec.Site, key string, value any) error {
	text, err := oneValue(key, value)
	switch {
	case err != nil:
	case key == "path":
		_, site.Path, err = sitespec.ParseRoute("host/" + strings.TrimPrefix(text, "/"))
	case key == "port":
		port, wrong := strconv.ParseUint(text, 10, 16)
		site.Port = uint16(port)
		if wrong != nil || port == 0 {
			err = fmt.Errorf("%q is not a port: write the port on which the tasks listen", text)
		}
	case strings.ContainsAny(text, ":/"):
		err = errors.New("host is only the domain, such as shop.example.org: path and port have their own keys")
	default:
		site.Host, _, err = sitespec.ParseRoute(sitespec.ASCIIDomain(text))
	}
	return err
}

// setFlag sets a boolean option of a site. It also accepts Compose's words for booleans, because a variable always
// expands to a string.
func setFlag(site *sitespec.Site, key string, value any) error {
	switch strings.ToLower(fmt.Sprint(value)) {
	case "true", "yes", "y", "on":
		return site.SetOption(key, "", false)
	case "false", "no", "n", "off":
		return nil
	}
	if key == "hsts" {
		return errors.New("hsts must be true or false: for another duration, write " +
			"`headers: {Strict-Transport-Security: max-age=SECONDS}`")
	}
	return fmt.Errorf("%s must be true or false", key)
}

// oneValue returns the text of a scalar, without the line break that ends a block.
func oneValue(what string, value any) (string, error) {
	switch value.(type) {
	case []any, map[string]any:
		return "", fmt.Errorf("%s must be a single value: put it in quotes if it is text", what)
	}
	return strings.TrimSpace(fmt.Sprint(cmp.Or(value, any("")))), nil
}

// listOf returns the items of a list. Another value is its only item, and null has none.
func listOf(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}
