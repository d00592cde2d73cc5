// Package cfssl is for a swarm whose certificates come from an external CA (--external-ca): servers with the HTTP API
// of Cloudflare's CFSSL (https://github.com/cloudflare/cfssl, doc/api/endpoint_sign.txt) have the CA's key, and the
// managers do not. As in Docker Swarm, a request is posted to exactly the configured URL, usually
// https://HOST:8888/api/v1/cfssl/sign.
//
// Other packages use only CA (ca.go), as dispatch.ExternalCA and manager.ExternalCA. It is not called if the managers
// have the CA's key. sign.go has the requests.
//
// A CA does not check the certificates that it gets: the callers do (secrets.Authority). Nothing runs here. Everything
// is safe for concurrent use.
package cfssl
