# From the repository root: docker build -f examples/deploy/docker/Dockerfile -t quorate:local .
FROM node:22-bookworm-slim AS build
WORKDIR /opt/quorate
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY . .
RUN npm run build && npm prune --omit=dev --ignore-scripts

FROM node:22-bookworm-slim
# Sandboxes need bubblewrap, and iproute2 if an entry allows an IP address.
RUN apt-get update && apt-get install -y --no-install-recommends bubblewrap ca-certificates iproute2 tini && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/quorate/package.json /opt/quorate/LICENSE /opt/quorate/cluster.example.yaml /opt/quorate/
COPY --from=build /opt/quorate/node_modules /opt/quorate/node_modules
COPY --from=build /opt/quorate/dist /opt/quorate/dist
# A new named volume inherits this mode, so any user can create its private data directory there.
RUN ln -s /opt/quorate/dist/cli/main.js /usr/local/bin/quorate && install -d -m 1777 -o node -g node /var/lib/quorate
USER 1000:1000
WORKDIR /var/lib/quorate
EXPOSE 6270 6271 6272
# tini forwards signals to the node and reaps the orphans of stdio servers.
ENTRYPOINT ["tini", "--", "quorate"]
CMD ["start"]
