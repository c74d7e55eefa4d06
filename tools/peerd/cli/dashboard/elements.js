"use strict";
// What all views share: formats, curves, and elements that change in place.

const $ = id => document.getElementById(id);

// ---- numbers as people read them

const whole = new Intl.NumberFormat("en");
function short(n) {
  if (n < 10) return n ? n.toFixed(1) : "0";
  if (n < 10000) return whole.format(Math.round(n));
  if (n < 1e6) return (n / 1e3).toFixed(n < 1e5 ? 1 : 0) + " k";
  return (n / 1e6).toFixed(n < 1e8 ? 1 : 0) + " M";
}
function time(ns) {
  if (!ns) return "–";
  for (const [unit, size] of [["s", 1e9], ["ms", 1e6], ["µs", 1e3]]) {
    if (ns >= size * .9995) return (ns / size >= 99.5 ? Math.round(ns / size) : (ns / size).toFixed(1)) + " " + unit;
  }
  return ns + " ns";
}
function span(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  return s < 60 ? s + " s" : s < 3600 ? Math.floor(s / 60) + " min" : s < 172800 ? Math.floor(s / 3600) + " h" : Math.floor(s / 86400) + " d";
}
const many = (n, one, more) => whole.format(n) + " " + (n === 1 ? one : more || one + "s");
const percent = level => Math.round(level / 15 * 100) + " %";
const cpu = cores => cores === null ? "–" : Math.round(cores * 100) + " %";
function size(bytes) {
  if (!bytes) return "–";
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10)), n = bytes / 1024 ** power;
  return (power && (n < 10 || power > 2) ? n.toFixed(1) : Math.round(n)) + " " + ["B", "KiB", "MiB", "GiB", "TiB"][power];
}
const time_of_day = ms => new Date(ms).toLocaleTimeString("en-GB");
const date_and_time = ms => new Date(ms).toLocaleString("en-GB", {dateStyle: "medium", timeStyle: "short"});
/// A durable step is served by a wrapper of the user's function.
const step_wrapper = /^covey::durable::detail::step_function<&?(.+)>::run$/;
const function_name = name => name.replace(step_wrapper, "$1 (step)").replaceAll("[abi:cxx11]", "");
const is_here = m => m.state === "alive" || m.state === "suspect";
/// Adds up a measurement of the members; null if none has it.
function total(members, what) {
  const known = members.filter(m => m.use && m.use[what] !== null);
  return known.length ? known.reduce((sum, m) => sum + m.use[what], 0) : null;
}

// ---- the page is changed only where something else is to be seen; names come from others and are never read as HTML

function say(element, text) { if (element.textContent !== String(text)) element.textContent = text; }
function mark(element, name, on) { element.classList.toggle(name, on); }
function element(tag, name, text) {
  const made = document.createElement(tag);
  if (name) made.className = name;
  if (text !== undefined) made.textContent = text;
  return made;
}
/// One child of `parent` for each of `all`, in their order; `fill` writes into it.
function each(parent, all, key, make, fill) {
  const old = new Map([...parent.children].map(child => [child.dataset.key, child]));
  let at = parent.firstElementChild;
  const repeats = new Map();
  for (const item of all) {
    const name = key(item), k = name + "\n" + (repeats.get(name) || 0);
    repeats.set(name, (repeats.get(name) || 0) + 1);
    let child = old.get(k);
    if (child) old.delete(k); else { child = make(item); child.dataset.key = k; }
    if (child === at) at = at.nextElementSibling; else parent.insertBefore(child, at);
    fill(child, item);
  }
  for (const child of old.values()) child.remove();
}

// ---- curves, the newest value at the right end

/// `values`: numbers from 0 to `most`, null where nothing is known. Gives the paths of the line and of what is below it.
function curve(values, most, points) {
  let line = "", area = "", begin = null;
  const first = points - values.length;
  const end = i => { if (begin !== null) { area += `L${first + i - 1} 100L${begin} 100Z`; begin = null; } };
  values.forEach((v, i) => {
    if (v === null) return end(i);
    const here = `${first + i} ${(100 - v / most * 96).toFixed(1)}`;
    line += (begin === null ? "M" : "L") + here;
    area += (begin === null ? "M" : "L") + here;
    if (begin === null) begin = first + i;
  });
  end(values.length);
  return [line, area];
}
/// Each with the four before it, for a load is that of a moment.
const calm = values => values.map((v, i) => {
  const few = values.slice(Math.max(0, i - 4), i + 1).filter(x => x !== null);
  return v === null ? null : few.reduce((a, b) => a + b, 0) / few.length;
});
/// The width of the curves grows with what is known.
const points_of = now => Math.min(now.samples_max, Math.max(30, now.calls_curve.length));
const levels = text => [...text].map(digit => digit === "." ? null : parseInt(digit, 16));

function draw_curve(svg, values, points, label) {
  if (!svg.firstChild) for (const name of ["ground", "area", "curve"]) {
    svg.append(document.createElementNS("http://www.w3.org/2000/svg", "path"));
    svg.lastChild.setAttribute("class", name);
  }
  const most = Math.max(1, ...values);
  const [line, area] = curve(values, most, points);
  svg.setAttribute("viewBox", `0 0 ${points - 1} 100`);
  svg.setAttribute("aria-label", label + ", " + short(most) + " at most");
  [`M0 100H${points - 1}`, area, line].forEach((path, i) => svg.children[i].setAttribute("d", path));
}

// ---- lists, tables and figures

const order = new Intl.Collator("en", {numeric: true});
const joined = (texts, by = ", ") => texts.filter(Boolean).join(by);
const has_words = (search, ...texts) => search.toLowerCase().split(" ").every(word => texts.join("\n").toLowerCase().includes(word));

const line_of = () => {
  const item = element("li");
  const row = element("div", "row");
  row.append(element("span", "name"), element("span", "soft small"));
  item.append(row, element("div", "soft small name"));
  return item;
};
const fill = (item, left, right, below) => {
  say(item.firstChild.firstChild, left);
  say(item.firstChild.lastChild, right);
  say(item.lastChild, below);
};

const tones = {failed: "bad", suspended: "bad", unhealthy: "bad", down: "bad", succeeded: "good", done: "good", running: "active",
               queued: "queued", starting: "queued"};
function colour(cell, state) {
  for (const tone of ["bad", "good", "active", "queued"]) mark(cell, tone, tones[state] === tone);
}

/// Fills a list, whose card is hidden while it is empty. `texts` returns the three texts of a line; the first is its key.
function show_list(id, all, texts) {
  $(id).parentElement.hidden = !all.length;
  each($(id), all.map(texts), line => line[0], line_of, (item, line) => {
    fill(item, ...line);
    colour(item.firstChild.lastChild, line[1]);
  });
}

/// A figure is {name, value, more, state, curve}, and one that is false is left out. The value's element gets `id`.
function show_figures(box, all) {
  box.hidden = !all.some(Boolean);
  each(box, all.filter(Boolean), f => f.name, f => {
    const made = element("div", f.curve ? "wide" : ""), text = f.curve ? made.appendChild(element("div")) : made;
    text.append(element("dt", "", f.name), element("dd"));
    text.lastChild.append(element("span"), element("small"));
    if (f.id) text.lastChild.id = f.id;
    if (f.curve) {
      made.append(document.createElementNS("http://www.w3.org/2000/svg", "svg"));
      made.lastChild.setAttribute("preserveAspectRatio", "none");
      made.lastChild.setAttribute("role", "img");
    }
    return made;
  }, (made, f) => {
    const value = made.querySelector("dd");
    say(value.firstChild, f.value);
    say(value.lastChild, f.more || "");
    colour(value, f.state);
    if (f.curve) draw_curve(made.lastChild, f.curve, Math.max(30, f.curve.length), f.name);
  });
}

/// A column is {name, text(item), state(item), is_optional, is_text}; a narrow screen leaves out the optional ones.
/// `first(item)` returns the first cell: {title, link, beside, below, tasks, is_chosen}.
function show_table(id, heading, columns, all, first) {
  const body = $(id), classes = c => joined([c.is_optional && "optional", c.is_text && "left-aligned"], " ");
  const head = body.previousElementSibling.firstChild || body.previousElementSibling.appendChild(element("tr"));
  columns = columns.filter(Boolean);
  body.parentElement.hidden = !all.length;
  each(head, [{name: heading}, ...columns], c => c.name, c => element("th", classes(c), c.name), () => {});
  each(body, all.map(item => [item, first(item)]), ([, cell]) => cell.key || cell.title, ([, cell]) => {
    const row = element("tr", cell.link ? "linked" : "");
    if (cell.link) row.addEventListener("click", () => { if (getSelection().isCollapsed) location.hash = cell.link; });
    return row;
  }, (row, [item, cell]) => {
    mark(row, "chosen", !!cell.is_chosen);
    each(row, [{name: heading}, ...columns], c => c.name, c => {
      const made = element("td", classes(c));
      if (c.text) made.append(element("span", c.is_text ? "cut" : ""));
      else made.append(cell.link ? Object.assign(element("a", "title", cell.title), {href: cell.link}) : element("span", "title", cell.title),
                       element("span", "soft"), element("div", "progress"), element("div", "soft small about"));
      return made;
    }, (made, c) => {
      if (c.text) {
        say(made.firstChild, c.text(item));
        return colour(made, c.state?.(item));
      }
      say(made.children[1], cell.beside || "");
      show_progress(made.children[2], cell.tasks);
      say(made.children[3], cell.below || "");
    });
  });
}

function show_progress(bar, tasks) {
  bar.hidden = !tasks;
  if (!tasks) return;
  each(bar, ["succeeded", "failed", "running"], state => state, () => element("span"),
       (part, state) => { part.style.width = tasks[state] ? `max(2px, ${100 * tasks[state] / tasks.total}%)` : "0"; });
}

/// Shows the text in place of an empty table.
function say_if_empty(id, all, text) {
  $(id).hidden = all.length > 0;
  say($(id), text);
}

/// An empty title hides the box.
function show_trouble(id, title, text) {
  $(id).hidden = !title;
  if (title) { say($(id).children[0], title); say($(id).children[1], text); }
}

/// Options are [value, text]. The chosen one is always among them.
function show_options(select, options, chosen) {
  select.hidden = options.length < 3 && !chosen;
  if (!options.some(([value]) => value === chosen)) options.push([chosen, chosen]);
  each(select, options, ([value]) => value, ([value]) => Object.assign(element("option"), {value}), (option, [, text]) => say(option, text));
  if (select.value !== chosen) select.value = chosen;
}

