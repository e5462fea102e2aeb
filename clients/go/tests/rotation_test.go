package tests

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// replace replaces a file atomically, as the kubelet does.
func replace(dir, name, text string) {
	check(os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600))
	check(os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, name)))
}

func read(dir, name string) string {
	return string(must(os.ReadFile(filepath.Join(dir, name))))
}

type token struct{ ID, Token string }

// asAdmin calls the accounts API of the tenant team, which the client does not cover.
func asAdmin(t *testing.T, method, resource, body string) (created token) {
	r := must(http.NewRequestWithContext(testContext(t), method, endpoint(setup.Members[0], "team")+resource, strings.NewReader(body)))
	r.Header = http.Header{"Authorization": {"Bearer " + setup.Tokens["team.admin"]}, "Content-Type": {"application/json"}}
	r.Close = true

	resp := must(http.DefaultClient.Do(r))
	defer resp.Body.Close()
	expect(t, resp.StatusCode/100, 2)
	if method == http.MethodPost {
		check(json.NewDecoder(resp.Body).Decode(&created))
	}
	return created
}

func TestSecretFilesAreUTF8(t *testing.T) {
	secret := t.TempDir()
	token := asAdmin(t, http.MethodPost, "/tokens", `{"name":"utf8","rules":[{"scopes":["write"],"prefix":"utf8"}]}`).Token
	replace(secret, "endpoint", "\ufeff"+endpoint(setup.Members[0], "team")+"\r\n")
	replace(secret, "token", "\ufeff"+token+"\r\n")
	client := must(kvfleet.FromSecret(secret))
	defer client.Close()
	must(client.Put(testContext(t), "utf8", kvfleet.Text("a")))

	for _, utf16 := range []string{"\xff\xfea\x00", "a\x00"} {
		replace(secret, "token", utf16)
		_, err := kvfleet.FromSecret(secret)
		expect(t, err != nil && strings.Contains(err.Error(), "token is not UTF-8 text"), true)
	}
}

func TestWatchFollowsTokenRotations(t *testing.T) {
	ctx := testContext(t)
	writer := connectTo(t, setup.Members[0], "team")
	secret := t.TempDir()
	rotate := func() string {
		created := asAdmin(t, http.MethodPost, "/tokens", `{"name":"go","rules":[{"scopes":["read"],"prefix":"rotated"}]}`)
		replace(secret, "token", created.Token+"\n")
		return created.ID
	}

	current := rotate()
	replace(secret, "endpoint", endpoint(setup.Members[0], "team"))
	client := must(kvfleet.FromSecret(secret))
	defer client.Close()
	next := pull(t, client.Watch(ctx, "rotated"))
	must(next())

	for range 5 {
		previous := current
		current = rotate()
		asAdmin(t, http.MethodDelete, "/tokens/"+previous, "")
		written := must(writer.Put(ctx, "rotated", kvfleet.Text(current)))
		expect(t, must(next()).Revision, written.Revision)
	}

	// No 401 announces this rotation. The open stream keeps its token.
	ofStream := current
	current = rotate()
	eventually(t, "the new token", func() bool { return must(client.Whoami(ctx)).Subject == "token:"+current })

	// The last token applies while the file is empty.
	replace(secret, "token", "")
	asAdmin(t, http.MethodDelete, "/tokens/"+current, "")
	asAdmin(t, http.MethodDelete, "/tokens/"+ofStream, "")
	expectError(t, errorOf(next()), kvfleet.Code("token-invalid"))
}

func untrustedEndpoint(t *testing.T) string {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	return endpoint(server.URL, "acme")
}

func TestUntrustedCertificatesEndACallButNoWatch(t *testing.T) {
	ctx := testContext(t)
	opts := []kvfleet.ClientOption{kvfleet.WithToken("t"), kvfleet.WithRetries(time.Hour), kvfleet.WithUnreachableTimeout(time.Millisecond)}
	var endpoints []string
	for range 3 {
		endpoints = append(endpoints, untrustedEndpoint(t))
		client := must(kvfleet.FromEndpoints(endpoints, opts...))
		defer client.Close()

		expectMessage(t, errorOf(client.Put(ctx, "a", kvfleet.Text("x"))), `https://127.0.0.1:\d+.*x509.*ca.crt.*KVFLEET_CA\)$`)
		check(ctx.Err())
		expectMessage(t, errorOf(pull(t, client.Watch(ctx, "a"))()), "KVFLEET_CA.*gave up after")
	}
}

func TestClientFollowsTheCAAndTheTLSEndpoint(t *testing.T) {
	ctx := testContext(t)
	tlsEndpoint := strings.Replace(endpoint(setup.Members[0], "acme"), "http:", "https:", 1)
	secret := t.TempDir()
	replace(secret, "endpoint", endpoint(setup.Members[0], "acme"))
	replace(secret, "token", setup.Tokens["acme"])
	client := must(kvfleet.FromSecret(secret, kvfleet.WithRetries(0)))
	defer client.Close()
	put := func() error { return errorOf(client.Put(ctx, t.Name(), kvfleet.Text("x"))) }
	isUntrusted := func() bool {
		err := put()
		return err != nil && strings.Contains(err.Error(), "x509")
	}
	check(put())

	// TLS is turned on. The system's roots lack the member's CA.
	replace(setup.Certs, "access.json", `{"tls":"Optional"}`)
	replace(secret, "tlsEndpoint", tlsEndpoint)
	eventually(t, "a failed verification", isUntrusted)
	replace(secret, "ca.crt", read(setup.Certs, "data-ca.crt"))
	check(put())

	// The old CA is no longer trusted, even for an open connection.
	replace(secret, "ca.crt", read(setup.OtherCerts, "data-ca.crt"))
	eventually(t, "a failed verification", isUntrusted)

	// The last valid CA applies while the file is damaged.
	replace(secret, "ca.crt", "damaged")
	for _, name := range []string{"data.key", "data.crt", "data-ca.crt"} {
		replace(setup.Certs, name, read(setup.OtherCerts, name))
	}
	eventually(t, "the member's new certificate", func() bool { return put() == nil })

	// The environment prefers TLS too. The token does not work at the other tenant's endpoint.
	t.Setenv("KVFLEET_ENDPOINT", endpoint(setup.Members[0], "team"))
	// The first endpoint of the list does not speak TLS, and the next three have another CA.
	unusable := []string{endpoint("https"+newProxy(t).URL[4:], "acme"), untrustedEndpoint(t), untrustedEndpoint(t), untrustedEndpoint(t)}
	t.Setenv("KVFLEET_TLS_ENDPOINT", strings.Join(append(unusable, tlsEndpoint), ", "))
	t.Setenv("KVFLEET_TOKEN", "")
	t.Setenv("KVFLEET_TOKEN_FILE", filepath.Join(secret, "token"))
	for _, ca := range []string{filepath.Join(setup.Certs, "data-ca.crt"), read(setup.Certs, "data-ca.crt")} {
		t.Setenv("KVFLEET_CA", ca)
		fromEnv := must(kvfleet.FromEnv())
		expect(t, string(must(fromEnv.Get(ctx, t.Name())).Value), "x")
		fromEnv.Close()
	}
}
