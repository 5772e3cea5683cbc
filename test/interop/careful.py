"""A FastMCP server that asks before it deletes, if its client can answer. It serves both eras of MCP over stdio."""

from fastmcp import Context, FastMCP
from mcp.types import ElicitRequest, ElicitRequestFormParams, InputRequiredResult

server = FastMCP("careful")


@server.tool
async def client(file: str, ctx: Context) -> str:
    return ctx.session.client_params.client_info.name


@server.tool
async def remove(file: str, ctx: Context) -> str | InputRequiredResult:
    if ctx.session.client_capabilities.elicitation is None:
        return "deleted"
    message = f"Delete {file}?"
    if ctx.request_context.protocol_version < "2026-07-28":
        answer = await ctx.elicit(message, bool)
    elif ctx.input_responses:
        answer = ctx.input_responses["confirm"]
    else:
        form = ElicitRequestFormParams(message=message, requested_schema={"type": "object", "properties": {}})
        return InputRequiredResult(input_requests={"confirm": ElicitRequest(params=form)})
    return "deleted" if answer.action == "accept" else "kept"


server.run(show_banner=False)
