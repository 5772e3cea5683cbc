# The routes for traefik.yml. Add no buffering middleware, which holds back streams, and no retry, which can run a call twice.
http:
  routers:
    quorate:
      rule: Host(`mcp.example.org`)
      entryPoints: [websecure]
      service: quorate
      tls: {}

  services:
    quorate:
      loadBalancer:
        serversTransport: quorate
        servers:
          - url: https://10.0.0.1:6270
          - url: https://10.0.0.2:6270
          - url: https://10.0.0.3:6270
        # A draining node goes on serving until it has been idle for a second, so check more often than that.
        healthCheck: { path: /readyz, interval: 500ms, timeout: 2s }

  serversTransports:
    quorate:
      serverName: mcp.example.org
      rootCAs: [/etc/quorate/proxy/ca.pem]
      # A node closes an idle connection after 65 s, so Traefik must do so first.
      forwardingTimeouts: { dialTimeout: 2s, idleConnTimeout: 60s }

tls:
  certificates:
    - certFile: /etc/quorate/proxy/cert.pem
      keyFile: /etc/quorate/proxy/key.pem
