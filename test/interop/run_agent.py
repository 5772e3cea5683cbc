"""Runs one agent against an MCP endpoint, with its framework's default timeouts, and prints its answer."""
import asyncio
import sys


async def openai_agents(url: str) -> str:
    from agents import Agent, Runner, set_default_openai_api, set_tracing_disabled
    from agents.mcp import MCPServerStreamableHttp

    set_default_openai_api("chat_completions")
    # By default it would send traces to OpenAI.
    set_tracing_disabled(True)
    async with MCPServerStreamableHttp({"url": url}) as server:
        agent = Agent(name="clerk", model="scripted", mcp_servers=[server])
        return (await Runner.run(agent, "Run the workflow.")).final_output


async def pydantic_ai(url: str) -> str:
    from pydantic_ai import Agent
    from pydantic_ai.mcp import MCPToolset

    agent = Agent("openai-chat:scripted", toolsets=[MCPToolset(url)])
    return (await agent.run("Run the workflow.")).output


frameworks = {"openai-agents": openai_agents, "pydantic-ai": pydantic_ai}
print(asyncio.run(frameworks[sys.argv[1]](sys.argv[2])))
