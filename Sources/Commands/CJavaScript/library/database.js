// SPDX-License-Identifier: Apache-2.0

// `db`, cursors and sessions. They record the steps of a call such as db.c.find().limit(1); MethodChain.swift gives it meaning.
(shell) => {
  const { ask, identified, label } = shell;
  const targets = new WeakMap();
  const extended = (target, name, values) => ({ ...target, steps: [...target.steps, { name, values }] });
  const request = (action, target) => ask(action, { ...target, session: target.session?.number });

  class Cursor {
    #target;
    #id;
    #isStarted = false;
    // Reversed, so that the next document is the last.
    #batch = [];
    #maps = [];

    constructor(target) {
      this.#target = target;
    }

    static {
      const options = "allowDiskUse batchSize collation comment hint limit max maxTimeMS min noCursorTimeout projection skip sort";
      for (const name of [...options.split(" "), "readConcern", "readPref"]) {
        Cursor.prototype[name] = function (...values) {
          if (this.#isStarted) throw new Error(`${name} cannot change a cursor that has been read`);
          this.#target = extended(this.#target, name, values);
          return this;
        };
      }
      for (const name of ["count", "explain", "help", "size"]) {
        Cursor.prototype[name] = function (...values) {
          return request("call", extended(this.#target, name, values));
        };
      }
    }

    // A cursor that nothing has read is shown in pages.
    static show(cursor) {
      if (cursor.#isStarted || cursor.#maps.length > 0) shell.display("show", cursor.toArray());
      else request("page", cursor.#target);
    }

    hasNext() {
      if (this.#batch.length === 0 && !this.isClosed()) {
        const { id, batch } = this.#isStarted ? this.#continue("more") : request("call", this.#target);
        [this.#id, this.#batch, this.#isStarted] = [id, batch.reverse(), true];
      }
      return this.#batch.length > 0;
    }

    close() {
      if (this.#id) this.#continue("close");
      [this.#id, this.#batch, this.#isStarted] = [null, [], true];
    }

    map(change) {
      this.#maps.push(change);
      return this;
    }

    forEach(visit) {
      for (const document of this) {
        const result = visit(document);
        if (result instanceof Promise) return this.#visitInTurn(result, visit);
        if (result === false) break;
      }
    }

    // An async callback ends before the next begins, so that it reads what the earlier ones wrote.
    async #visitInTurn(first, visit) {
      let result = await first;
      while (result !== false && this.hasNext()) result = await visit(this.next());
    }

    itcount() {
      let count = 0;
      for (const _ of this) count++;
      return count;
    }

    *[Symbol.iterator]() {
      while (this.hasNext()) yield this.next();
    }

    #continue(action) { return request(action, { id: this.#id, session: this.#target.session }); }
    next() { return this.hasNext() ? this.#maps.reduce((value, change) => change(value), this.#batch.pop()) : null; }
    tryNext() { return this.next(); }
    toArray() { return [...this]; }
    pretty() { return this; }
    isClosed() { return this.#isStarted && !this.#id; }
    isExhausted() { return !this.hasNext(); }
    objsLeftInBatch() { return this.#batch.length; }
    get [label]() { return "[Cursor]"; }
  }

  // Unlike a Cursor, it sees empty batches, which `tryNext` and the resume token need.
  class ChangeStream {
    #run;
    #limits;
    #cursor;
    #batch;
    #token;

    constructor(owner, pipeline = [], options = {}, scope = {}) {
      const [stages, given] = Array.isArray(pipeline) ? [pipeline, options] : [[], pipeline ?? options];
      const { batchSize, maxAwaitTimeMS, collation, comment, ...stream } = given ?? {};
      this.#run = (command) =>
        call({ ...owner, steps: [] }, "runCommand", [Object.fromEntries(Object.entries(command).filter(([, value]) => value))]);
      this.#limits = { batchSize, maxTimeMS: maxAwaitTimeMS };
      const aggregate = owner.steps.map((step) => step.name).join(".") || 1;
      const first = { $changeStream: { ...stream, ...scope } };
      this.#fetch({ aggregate, pipeline: [first, ...stages], cursor: { batchSize: 0 }, collation, comment });
    }

    #fetch(command = { getMore: this.#cursor.id, collection: this.#collection, ...this.#limits }) {
      this.#token = this.#cursor?.postBatchResumeToken;
      this.#cursor = this.#run(command).cursor;
      this.#batch = this.#cursor.firstBatch ?? this.#cursor.nextBatch;
    }

    hasNext() {
      while (this.#batch.length === 0 && !this.isClosed()) this.#fetch();
      return this.#batch.length > 0;
    }

    tryNext() {
      if (this.#batch.length === 0 && !this.isClosed()) this.#fetch();
      this.#token = this.#batch[0]?._id;
      return this.#batch.shift() ?? null;
    }

    close() {
      if (!this.isClosed()) this.#run({ killCursors: this.#collection, cursors: [this.#cursor.id] });
      [this.#cursor, this.#batch] = [{ id: 0, postBatchResumeToken: this.getResumeToken() }, []];
    }

    *[Symbol.iterator]() {
      while (this.hasNext()) yield this.next();
    }

    get #collection() { return this.#cursor.ns.replace(/^[^.]*\./, ""); }
    next() { return this.hasNext() ? this.tryNext() : null; }
    forEach(visit) { for (const event of this) if (visit(event) === false) break; }
    getResumeToken() { return this.#batch.length > 0 ? this.#token : this.#cursor.postBatchResumeToken; }
    isClosed() { return this.#batch.length === 0 && String(this.#cursor.id) === "0"; }
    isExhausted() { return this.isClosed(); }
    get [label]() { return "[ChangeStream]"; }
  }

  const fullName = (target) => [target.database, ...target.steps.map((step) => step.name)].join(".");

  function checkedName(name) {
    if (typeof name === "string" && name) return name;
    throw new TypeError(`expected the name of a database or collection, got ${JSON.stringify(name)}`);
  }

  const database = (name, session) => path({ database: checkedName(name), session, steps: [] });

  const bulk = (ordered) => (owner, options) =>
    new shell.Bulk((operations, more) => call(owner, "bulkWrite", [operations, { ...options, ...more, ordered }]));

  // The methods that send no command.
  const navigation = {
    __proto__: null,
    getSiblingDB: (owner, name) => database(name, owner.session),
    getCollection: (owner, name) => path(extended(owner, checkedName(name))),
    getDB: (owner) => database(owner.database, owner.session),
    getMongo: () => Mongo(),
    initializeOrderedBulkOp: bulk(true),
    initializeUnorderedBulkOp: bulk(false),
    getFullName: fullName,
    toString: fullName,
    toJSON: fullName,
    explain: (owner, ...values) => path({ ...extended(owner, "explain", values), explains: true }),
  };

  function writeMany(target) {
    try {
      return request("call", target);
    } catch (error) {
      if (error.writeErrors) error.name = "MongoBulkWriteError";
      throw error;
    }
  }

  const withID = (entry) =>
    entry?.insertOne ? { ...entry, insertOne: { ...entry.insertOne, document: identified(entry.insertOne.document) } } : entry;

  function call(owner, name, values) {
    if (name in navigation) return navigation[name](owner, ...values);
    if (name === "watch") return new ChangeStream(owner, ...values);
    if (name.startsWith("insert") && values.length > 0) values[0] = identified(values[0]);
    if (name === "bulkWrite" && Array.isArray(values[0])) values[0] = values[0].map(withID);
    const target = extended(owner, name, values);
    if (values.at(-1)?.session instanceof Session) {
      const { session, ...options } = values.pop();
      target.session = session;
      values.push(options);
    }
    const isCursor = name === "find" || (name === "aggregate" && !values[1]?.explain);
    if (["bulkWrite", "insert", "insertMany"].includes(name)) return writeMany(target);
    if (!isCursor || owner.explains) return request("call", target);
    const cursor = new Cursor(target);
    // A pipeline that writes must run even if nothing reads its cursor.
    if (name === "aggregate" && values.flat().some((stage) => stage?.$out || stage?.$merge)) cursor.hasNext();
    return cursor;
  }

  // A database, or a name below it. Only a call tells a method from a collection.
  function path(target) {
    const proxy = new Proxy(target.steps.length > 0 ? () => {} : {}, {
      get(_, name) {
        if (name === label) return fullName(target);
        if (name === Symbol.toPrimitive) return () => fullName(target);
        return typeof name === "symbol" || name === "then" ? undefined : path(extended(target, name));
      },
      set(_, name) {
        throw new TypeError(`cannot assign to ${fullName(target)}.${String(name)}`);
      },
      apply: (_, __, values) => call({ ...target, steps: target.steps.slice(0, -1) }, target.steps.at(-1).name, values),
    });
    targets.set(proxy, target);
    return proxy;
  }

  // Every node is a primary, and reads see earlier writes, so that any value of the last two options is met.
  function checkOptions(options, known) {
    const unknown = Object.keys(options).find((name) => ![...known, "readPreference", "causalConsistency"].includes(name));
    if (unknown) throw new TypeError(`the option ${unknown} is not supported here`);
  }

  class Session {
    static #count = 0;
    number = ++Session.#count;
    #isOpen = false;
    #hasEnded = false;

    startTransaction(options = {}) {
      if (this.#hasEnded) throw new Error("the session has ended");
      checkOptions(options, ["readConcern", "writeConcern"]);
      request("start", { session: this, options });
      this.#isOpen = true;
    }

    commitTransaction() {
      request("commit", { session: this });
      this.#isOpen = false;
    }

    abortTransaction() {
      if (!this.#isOpen) throw new Error("no transaction is open");
      this.#isOpen = false;
      request("abort", { session: this });
    }

    // As drivers do, it tries again for two minutes after a conflict.
    withTransaction(body, options) {
      const deadline = Date.now() + 120000;
      const commit = (result) => {
        if (this.#isOpen) this.commitTransaction();
        return result;
      };
      const retry = (error) => {
        if (this.#isOpen) this.abortTransaction();
        if (!error?.hasErrorLabel?.("TransientTransactionError") || Date.now() > deadline) throw error;
        ask("sleep", { value: Math.random() * 100 });
        return attempt();
      };
      const attempt = () => {
        this.startTransaction(options);
        try {
          const result = body(this);
          return result instanceof Promise ? result.then(commit).catch(retry) : commit(result);
        } catch (error) {
          return retry(error);
        }
      };
      return attempt();
    }

    endSession() {
      if (this.#isOpen) this.abortTransaction();
      this.#hasEnded = true;
    }

    hasEnded() { return this.#hasEnded; }
    getDatabase(name) { return database(name, this); }
    get [label]() { return "[Session]"; }
  }

  const admin = (command) => database("admin").runCommand(command);

  function Mongo(address) {
    if (address !== undefined) ask("connect", { text: address });
    return {
      [label]: "[Mongo]",
      getDB: (name) => database(name),
      getDBs: () => admin("listDatabases"),
      getDBNames: () => admin("listDatabases").databases.map(({ name }) => name),
      watch: (stages, options) =>
        new ChangeStream({ database: "admin", steps: [] }, stages, options, { allChangesForCluster: true }),
      startSession(options = {}) {
        checkOptions(options, []);
        return new Session();
      },
      // The connection is the shell's own, and closes with it.
      close() {},
    };
  }

  function connect(address, user, password) {
    const found = database(/[/:.]/.test(address) ? ask("connect", { text: address }) : address);
    if (user !== undefined) found.auth(user, password);
    return found;
  }

  const rs = {
    status: () => admin("replSetGetStatus"),
    conf: () => admin("replSetGetConfig").config,
    initiate: (configuration = {}) => admin({ replSetInitiate: configuration }),
    stepDown: (seconds = 60, catchUp) =>
      admin({ replSetStepDown: seconds, ...(catchUp !== undefined && { secondaryCatchUpPeriodSecs: catchUp }) }),
    hello: () => admin("hello"),
    isMaster: () => admin("isMaster"),
  };
  const sh = {
    status: () => ({ shards: admin("listShards").shards, databases: admin("listDatabases").databases }),
    enableSharding: (name) => admin({ enableSharding: name }),
    shardCollection: (name, key, unique, options) => admin({ shardCollection: name, key, ...(unique && { unique }), ...options }),
  };

  let current;
  const isPlain = (value) => targets.get(value)?.steps.length === 0 && !targets.get(value).session;
  Object.defineProperty(globalThis, "db", {
    get: () => current,
    set(value) {
      ask("use", { name: isPlain(value) ? String(value) : null });
      current = value;
    },
  });
  const use = (name) => {
    globalThis.db = database(name);
  };
  const follow = (name) => {
    current = database(name);
  };

  Object.assign(globalThis, { Mongo, connect, rs, sh, use });
  return { ...shell, Cursor, follow };
};
