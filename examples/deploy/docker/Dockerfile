# In a clone, or in the folder of the npm package: docker build -f examples/deploy/docker/Dockerfile -t quorate:local .
FROM node:26-trixie-slim AS system
# Sandboxes need bubblewrap, and iproute2 if an entry allows an IP address. uvx needs Python, and both launchers use git.
RUN apt-get update \
  && apt-get install -y --no-install-recommends bubblewrap ca-certificates git iproute2 python3 tini \
  && rm -rf /var/lib/apt/lists/*

FROM system AS uv
ARG UV_VERSION=0.14.1
RUN apt-get update \
  && apt-get install -y --no-install-recommends python3-pip \
  && pip install --only-binary :all: --target /opt/uv "uv==$UV_VERSION"

# A clone has a lock file and sources. The package has neither, and is already built.
FROM node:26-trixie-slim AS build
WORKDIR /opt/quorate
COPY package*.json ./
RUN if [ -f package-lock.json ]; then npm ci --ignore-scripts; \
  else npm pkg delete devDependencies && npm install --ignore-scripts; fi
COPY . .
RUN if [ -d src ]; then npm run build && npm prune --omit=dev --ignore-scripts; fi && chmod +x dist/cli/main.js

FROM system
COPY --from=uv /opt/uv/bin/uv /opt/uv/bin/uvx /usr/local/bin/
COPY --from=build /opt/quorate/package.json /opt/quorate/LICENSE /opt/quorate/cluster.example.yaml /opt/quorate/
COPY --from=build /opt/quorate/node_modules /opt/quorate/node_modules
COPY --from=build /opt/quorate/dist /opt/quorate/dist
# A new named volume inherits this mode, so any user can create its private data directory there.
RUN ln -s /opt/quorate/dist/cli/main.js /usr/local/bin/quorate && install -d -m 1777 -o node -g node /var/lib/quorate
# The node's user cannot store compiled code beside the program, so root does that here.
RUN quorate precompile
# The C library would keep freed memory for each thread. Servers do not inherit this.
ENV MALLOC_ARENA_MAX=1
USER 1000:1000
WORKDIR /var/lib/quorate
EXPOSE 6270 6271 6272
# tini forwards signals to the node and reaps the orphans of stdio servers.
ENTRYPOINT ["tini", "--", "quorate"]
CMD ["start"]
