"""Draws the samples as SVG: one panel for each resource, one line for each node, and the last third shaded."""

from .growth import RESOURCES, Sample

COLOURS = {1: "#0072b2", 2: "#e69f00", 3: "#009e73"}
LEFT, WIDTH, TOP, HEIGHT, PANEL = 60, 900, 30, 130, 185


def draw(samples: list[Sample], rounds: int) -> str:
    end = max([1, *(it.seconds for it in samples)])
    last_third = min([end, *(it.seconds for it in samples if 3 * it.round >= 2 * rounds)])
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{LEFT + WIDTH + 20}" height="{PANEL * len(RESOURCES)}" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        *(f'<text x="{LEFT + WIDTH - 60 * (4 - node)}" y="{TOP - 8}" fill="{colour}">node {node}</text>' for node, colour in COLOURS.items()),
    ]
    for index, (name, resource) in enumerate(RESOURCES.items()):
        title = f"{name} ({resource.unit})" if resource.unit else name
        parts.append(f'<g transform="translate({LEFT},{TOP + PANEL * index})">')
        parts += panel(title, [it for it in samples if it.resource == name], last_third, end)
        parts.append("</g>")
    return "\n".join([*parts, "</svg>\n"])


def panel(title: str, samples: list[Sample], last_third: float, end: float) -> list[str]:
    most = max([1, *(it.amount for it in samples)])
    parts = [
        f'<text y="-8" font-weight="bold">{title}</text>',
        f'<rect x="{WIDTH * last_third / end:.1f}" width="{WIDTH * (1 - last_third / end):.1f}" height="{HEIGHT}" fill="#eee"/>',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="none" stroke="#999"/>',
        *(f'<text x="-6" y="{HEIGHT * (1 - part) + 4}" text-anchor="end">{most * part:.0f}</text>' for part in (0, 0.5, 1)),
        *(f'<text x="{WIDTH * sixth / 6}" y="{HEIGHT + 16}" text-anchor="middle">{end * sixth / 360:.1f} min</text>' for sixth in range(6)),
    ]
    for node, colour in COLOURS.items():
        points = " ".join(f"{WIDTH * it.seconds / end:.1f},{HEIGHT * (1 - it.amount / most):.1f}" for it in samples if it.node == node)
        parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}"/>')
    return parts
