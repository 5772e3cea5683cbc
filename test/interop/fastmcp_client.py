"""A FastMCP client that knows only a URL. It prints the page to open, and then makes one call for each line of input."""

import asyncio
import sys
import warnings
import webbrowser

import fastmcp

warnings.simplefilter("ignore")
fastmcp.utilities.logging.configure_logging("WARNING")
webbrowser.open = lambda url: print(url, flush=True)


async def main(url):
    async with fastmcp.Client(url, auth="oauth") as client:
        print("connected", flush=True)
        while await asyncio.to_thread(sys.stdin.readline):
            result = await client.call_tool("search__whoami")
            print(result.content[0].text, flush=True)


asyncio.run(main(sys.argv[1]))
