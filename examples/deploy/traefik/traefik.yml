# Traefik 3 in front of three nodes: traefik --configFile traefik.yml. See docs/operate/deploy.md#behind-a-proxy.
entryPoints:
  websecure:
    address: ':443'
    transport:
      respondingTimeouts:
        # The default of 60 s would end a slow upload.
        readTimeout: 10m
        # Any limit here would end streams.
        writeTimeout: 0s

providers:
  file:
    filename: /etc/traefik/quorate.yml

global:
  checkNewVersion: false
