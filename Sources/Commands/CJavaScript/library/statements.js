// SPDX-License-Identifier: Apache-2.0

// Runs statements and reports their errors, with the functions for output, files and the process.
({ ask, display, decode, reports, wellFormed, Cursor, follow }, evaluate) => {
  const plain = (value) => (value instanceof Cursor ? value.toArray() : value);
  const text = (value) => (Object(value) === value ? display("render", plain(value)) : String(value));
  // A number would round a long.
  const exactly = (convert) => (value) => (typeof value === "bigint" || value?._bsontype === "Long" ? `${value}` : convert(value));
  const formats = {
    s: text, o: text, O: text, d: exactly(Number), i: exactly(Number.parseInt), f: Number.parseFloat, j: JSON.stringify,
  };

  function write(action, values) {
    ask(action, { text: wellFormed(values.map(text).join(" ")) });
  }

  function formatted(values) {
    const [first, ...rest] = values;
    if (typeof first !== "string" || rest.length === 0) return values;
    const replace = (sign, letter) => (letter === "%" ? "%" : rest.length > 0 ? formats[letter](rest.shift()) : sign);
    return [first.replace(/%([soOdifj%])/g, replace), ...rest];
  }

  // As in mongosh, a top-level name may be declared again, and `const db = db.getSiblingDB(...)` works.
  const redeclarable = (source) => source.replace(/^(const|let)(?=[\s[{])/, "var");
  const execute = ({ source, line }, file) => evaluate(redeclarable(source), file, line);
  const AsyncFunction = (async () => {}).constructor;

  function compiles(kind, source) {
    try {
      return !!kind(source);
    } catch {
      return false;
    }
  }

  // Whether it has an `await` outside of functions. Without the `!`, `await (x)` would compile as a call.
  function awaits({ source }) {
    if (!/\bawait\b/.test(source)) return false;
    const plainly = source.replace(/(\bfor\s+|\.)?\bawait(?=\s*[([])/g, (all, before) => (before ? all : "await !"));
    return !compiles(Function, plainly) && compiles(AsyncFunction, source);
  }

  // Code that never runs declares the variables globally, and `with` makes the function assign those instead of its own.
  function executeAsync({ source, line }, file) {
    const body = redeclarable(source);
    const isExpression = !body.startsWith("{") && compiles(AsyncFunction, `(${body}\n)`);
    if (isExpression) return evaluate(`(async () => (${body}\n))()`, file, line);
    evaluate(`if (false) { ${body.replace(/(\.?)\bawait\b(?!\s*:)/g, (all, dot) => (dot ? all : ""))}\n}`, file, line);
    return evaluate(`(async () => { with (globalThis) { ${body}\n} })()`, file, line);
  }

  function hoist(functions, file) {
    for (const declaration of functions) {
      try {
        execute(declaration, file);
      } catch {
        // A syntax error is reported when the script gets there.
      }
    }
  }

  let depth = 0;
  function load(name) {
    if (depth >= 16) throw new Error(`load: files are nested more than 16 deep, at '${name}'`);
    const { functions, statements } = ask("load", { name });
    const outer = globalThis.__filename;
    depth++;
    try {
      enter(name);
      hoist(functions, name);
      const waiting = statements.find(awaits);
      if (waiting) throw new SyntaxError(`${name}:${waiting.line}: in a loaded file, await needs an async function`);
      for (const statement of statements) execute(statement, name);
    } finally {
      depth--;
      enter(outer);
    }
    return true;
  }

  function enter(file) {
    Object.assign(globalThis, { __filename: file, __dirname: file.match(/^(.*)\//)?.[1] ?? "." });
  }

  function readFileSync(name, options) {
    const encoding = typeof options === "string" ? options : (options?.encoding ?? "utf8");
    if (!/^utf-?8$/i.test(encoding)) throw new TypeError(`readFileSync reads only utf8, not ${encoding}`);
    return ask("read", { name });
  }

  function table(data, columns) {
    const rows = plain(data);
    if (Object(rows) !== rows) return log(rows);
    const fields = (row) => (Array.isArray(row) || row?.constructor === Object ? row : { Values: row });
    const records = Object.entries(rows).map(([index, row]) => [index, fields(row)]);
    const names = columns ?? [...new Set(records.flatMap(([, row]) => Object.keys(row)))];
    const cells = records.map(([index, row]) => [index, ...names.map((name) => (Object.hasOwn(row, name) ? row[name] : ""))]);
    const line = (value) => wellFormed(text(value).replace(/\n\s*/g, " "));
    log(ask("table", { values: [["(index)", ...names], ...cells].map((row) => row.map(line)) }));
  }

  const timers = new Map();
  const time = (name = "default") => void timers.set(name, Date.now());
  const timeLog = (name = "default", ...values) =>
    timers.has(name) ? log("%s: %dms", name, Date.now() - timers.get(name), ...values) : warn("there is no timer", name);
  function timeEnd(name = "default") {
    timeLog(name);
    timers.delete(name);
  }

  const fs = { readFileSync, existsSync: (name) => ask("exists", { name }) };
  const exitCode = () => process.exitCode & 0xff;
  const quit = (code) => ask("quit", { value: code ?? (exitCode() || null) });
  const log = (...values) => write("print", formatted(values));
  const warn = (...values) => write("warn", formatted(values));
  const environment = {};
  const process = { env: environment, exit: quit };
  Object.assign(globalThis, {
    load, fs, process, quit, exit: quit, cat: readFileSync, global: globalThis,
    print: (...values) => write("print", values),
    // An array's forEach passes the index and the array too.
    printjson: (value) => write("print", [value]),
    printjsononeline: (value) => write("print", [globalThis.EJSON.stringify(value)]),
    tojson: text,
    sleep: (milliseconds) => ask("sleep", { value: milliseconds }),
    console: { log, info: log, debug: log, warn, error: warn, table, time, timeLog, timeEnd },
    version: () => ask("version"),
    _getEnv: (name) => environment[name] ?? "",
    assert(condition, message = "assertion failed") {
      if (!condition) throw new Error(message);
    },
    require(name) {
      if (name === "fs" || name === "node:fs") return fs;
      throw new Error(`cannot find the module '${name}': the shell has only fs.readFileSync and fs.existsSync`);
    },
  });

  function fail(error) {
    const { name, message } = reports.get(error) ?? (error instanceof Error ? error : { name: "Uncaught", message: text(error) });
    // The library has no file name, so the first frame with one is the user's.
    const frame = /@(.+):(\d+):\d+$/m.exec(error?.stack) ?? [];
    const [file, line] = error?.sourceURL ? [error.sourceURL, error.line] : [frame[1], Number(frame[2])];
    ask("fail", { name: String(name), text: wellFormed(String(message)), file, line, isFromShell: reports.has(error) });
  }

  function show(value) {
    if (value instanceof Promise) value.then(show);
    else if (value instanceof Cursor) Cursor.show(value);
    else if (value !== undefined) display("show", value);
  }

  function run(message) {
    const { statement, functions, file, database, variables, isShown } = decode(JSON.parse(message));
    try {
      Object.assign(environment, variables);
      if (database) follow(database);
      depth = 0;
      enter(file);
      hoist(functions, file);
      // The engine runs all pending promise jobs before the next statement.
      if (awaits(statement)) return executeAsync(statement, file).then(isShown ? show : undefined).catch(fail).then(finish);
      const value = execute(statement, file);
      if (isShown) show(value);
    } catch (error) {
      fail(error);
    }
    finish();
  }

  function finish() {
    const values = ["it", "session"].filter((name) => evaluate(`typeof ${name}`, "", 1) !== "undefined");
    ask("done", { values, value: exitCode() });
  }

  return [run, (_, reason) => fail(reason)];
};
