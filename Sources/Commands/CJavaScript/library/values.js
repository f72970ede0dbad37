// SPDX-License-Identifier: Apache-2.0

// BSON's types in JavaScript, and requests to the shell. ScriptMessage.swift describes the form of messages.
(exchange) => {
  // The canonical Extended JSON of each BSON object.
  const wires = new WeakMap();
  // What JavaScript would forget of a document or array that was read: the order of numeric keys, and which numbers are doubles.
  const layouts = new WeakMap();
  // The shell's own wording of an error.
  const reports = new WeakMap();
  const types = {};
  const label = Symbol("label");

  const remember = (value, wire) => {
    wires.set(value, wire);
    return value;
  };
  const wrap = (name, wire) => remember(Object.create(types[name].prototype), wire);
  const wellFormed = (text) => text.replace(/\p{Surrogate}/gu, "\ufffd");
  const isInt32 = (number) => Object.is(number, number | 0);
  const double = (number) => ({ $numberDouble: Object.is(number, -0) ? "-0.0" : String(number) });

  function encodeScalar(value) {
    if (value === undefined || value === null) return null;
    if (typeof value === "string" || typeof value === "boolean") return value;
    if (typeof value === "number") return isInt32(value) ? value : double(value);
    if (typeof value === "bigint") return { $numberLong: String(value) };
    if (value instanceof Date && !Number.isNaN(+value)) return { $date: { $numberLong: String(+value) } };
    if (wires.has(value)) return wires.get(value);
    if (!(value instanceof RegExp)) return undefined;
    return { $regularExpression: { pattern: value.source, options: value.flags.replace(/[dgy]/g, "") } };
  }

  // What BSON cannot hold is an error, or a description if the value is only shown.
  function encode(value, isShown = false, parents = []) {
    const scalar = isShown && typeof value === "string" ? wellFormed(value) : encodeScalar(value);
    if (scalar !== undefined) return scalar;
    const refuse = (what) => {
      if (isShown) return what;
      throw new TypeError(`${what} cannot be stored in a document`);
    };
    if (value[label]) return refuse(value[label]);
    if (typeof value === "function") return isShown ? `[Function: ${value.name}]` : { $code: String(value) };
    if (typeof value === "symbol" || [Date, Error, Promise].some((type) => value instanceof type)) return refuse(String(value));
    if (parents.includes(value)) return refuse("[Circular]");
    if (parents.length > 150) return refuse("[Nested more than 150 deep]");
    if (value instanceof Uint8Array) return wires.get(fromHex(Array.from(value, hexByte).join("")));
    const layout = layouts.get(value);
    const path = [...parents, value];
    const isDouble = (item, key) => typeof item === "number" && (layout?.wholes?.get(item) ?? layout?.doubles.has(key));
    const member = (item, key) => (isDouble(item, key) ? double(item) : encode(item, isShown, path));
    if (Array.isArray(value) || value instanceof Set) return ["array"].concat(Array.from(value, member));
    const keys = [...new Set([...(layout?.keys ?? []), ...Object.keys(value)])].filter((key) => Object.hasOwn(value, key));
    const entries = value instanceof Map ? [...value] : keys.map((key) => [key, value[key]]);
    // The content of an ArrayBuffer, an iterator or a boxed number is not in fields, and {} is the filter for all documents.
    const kind = Object.prototype.toString.call(value);
    if (entries.length === 0 && kind !== "[object Object]" && kind !== "[object Map]") return refuse(kind);
    const name = (key) => (isShown ? wellFormed(key).replaceAll("\0", "\ufffd") : key);
    return ["document"].concat(entries.flatMap(([key, item]) => [name(String(key)), member(item, key)]));
  }

  function decode(wire) {
    if (wire === null || typeof wire !== "object") return wire;
    if (!Array.isArray(wire)) return decodeScalar(wire);
    const isArray = wire[0] === "array";
    const entries = [];
    for (let index = 1; index < wire.length; index++) entries.push([isArray ? index - 1 : wire[index++], wire[index]]);
    const value = isArray ? wire.slice(1).map(decode) : Object.fromEntries(entries.map(([key, item]) => [key, decode(item)]));
    const doubles = new Set(entries.filter(([, item]) => item?.$numberDouble).map(([key]) => key));
    const wholes = isArray && doubles.size > 0 ? wholeNumbers(value, doubles) : undefined;
    layouts.set(value, { keys: isArray ? [] : entries.map(([key]) => key), doubles, wholes });
    return value;
  }

  // Whether each whole number of an array is a double, by value, since elements move. It is null for a value of both types.
  function wholeNumbers(array, doubles) {
    const wholes = new Map();
    array.forEach((item, index) => {
      if (typeof item !== "number" || !isInt32(item)) return;
      wholes.set(item, wholes.has(item) && wholes.get(item) !== doubles.has(index) ? null : doubles.has(index));
    });
    return wholes;
  }

  // As in mongosh, a document to insert whose _id is undefined gets a new one.
  function identified(value) {
    if (Array.isArray(value)) return value.map(identified);
    if (value?._id !== undefined || !Object.hasOwn(Object(value), "_id")) return value;
    const copy = { ...value, _id: types.ObjectId() };
    layouts.set(copy, layouts.get(value));
    return copy;
  }

  const typeNames = {
    $oid: "ObjectId", $numberLong: "Long", $numberDecimal: "Decimal128", $binary: "Binary", $timestamp: "Timestamp",
    $minKey: "MinKey", $maxKey: "MaxKey", $code: "Code",
  };

  function decodeScalar(wire) {
    const [[key, body]] = Object.entries(wire);
    if (key === "$numberInt" || key === "$numberDouble") return Number(body);
    if (key === "$undefined") return undefined;
    if (key === "$date") {
      const date = new Date(Number(body.$numberLong));
      return Number.isNaN(+date) ? remember(date, wire) : date;
    }
    if (key !== "$regularExpression") return wrap(body.subType === "04" ? "UUID" : (typeNames[key] ?? "BSONValue"), wire);
    try {
      return remember(new RegExp(body.pattern, body.options), wire);
    } catch {
      return wrap("BSONRegExp", wire);
    }
  }

  // What the commands of a failed call wrote, and their errors, numbered as the call's operations.
  function outcome(writes) {
    const result = { insertedCount: 0, matchedCount: 0, modifiedCount: 0, deletedCount: 0, upsertedCount: 0 };
    const writeErrors = [];
    let offset = 0;
    for (const { name, count, reply } of writes) {
      const upserted = reply.upserted?.length ?? 0;
      result[{ insert: "insertedCount", update: "matchedCount", delete: "deletedCount" }[name]] += reply.n - upserted;
      result.upsertedCount += upserted;
      result.modifiedCount += reply.nModified ?? 0;
      for (const error of reply.writeErrors ?? []) writeErrors.push({ ...error, index: offset + error.index });
      offset += count;
    }
    return { ...result, result, writeErrors, index: writeErrors[0]?.index };
  }

  function send(request) {
    const { value, error, writes } = decode(JSON.parse(exchange(JSON.stringify(request))));
    if (!error) return value;
    const { reply, name, message } = error;
    const thrown = Object.assign(new Error(message), { name, hasErrorLabel: (text) => !!reply?.errorLabels?.includes(text) });
    if (reply) {
      const first = reply.writeErrors?.[0] ?? reply.writeConcernError ?? reply;
      Object.assign(thrown, reply, first, { name: "MongoServerError", codeName: name, message: first.errmsg });
    }
    if (writes.length > 0) Object.assign(thrown, outcome(writes));
    reports.set(thrown, { name, message });
    throw thrown;
  }

  const ask = (action, fields) => send(encode({ action, ...fields }));
  const display = (action, value) => send(encode({ action, value }, true));
  const construct = (name, ...values) => ask("construct", { name, values });
  const hexByte = (byte) => byte.toString(16).padStart(2, "0");
  const fromHex = (digits, subtype = 0) => construct("HexData", subtype, digits);

  // Each method and property is a function of the value's Extended JSON.
  function define(name, methods = {}, properties = {}, make = (...values) => construct(name, ...values)) {
    // It works with and without `new`.
    function type(...values) {
      return make(...values);
    }
    const bound = (method) =>
      function (...values) {
        return method(Object.values(wires.get(this))[0], ...values);
      };
    Object.assign(type.prototype, {
      _bsontype: name,
      equals(other) {
        return String(this) === String(other);
      },
      toString() {
        return display("render", this);
      },
      toJSON() {
        return wires.get(this);
      },
    });
    for (const [key, method] of Object.entries(methods)) type.prototype[key] = bound(method);
    for (const [key, getter] of Object.entries(properties)) Object.defineProperty(type.prototype, key, { get: bound(getter) });
    for (const key of Object.keys(type.prototype)) Object.defineProperty(type.prototype, key, { enumerable: false });
    types[name] = Object.defineProperty(type, "name", { value: name });
    return type;
  }

  const getTimestamp = (hex) => new Date(Number.parseInt(hex.slice(0, 8), 16) * 1000);
  const makeID = (...values) => (values[0] instanceof types.ObjectId ? values[0] : construct("ObjectId", ...values));
  define("ObjectId", { toString: String, toHexString: String, toJSON: String, getTimestamp }, { str: String }, makeID);
  Object.assign(types.ObjectId, {
    isValid: (value) => /^[0-9a-f]{24}$/i.test(value),
    createFromHexString: makeID,
    createFromTime: (seconds) => makeID(Math.floor(seconds).toString(16).padStart(8, "0").padEnd(24, "0")),
  });

  // Arithmetic that mixes a BigInt with a number fails, where a number would lose digits silently.
  const exact = (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits));
  const long = (operation) => (digits, other) => types.Long(operation(BigInt(digits), BigInt(String(other))));
  define("Long", {
    toString: (digits, radix) => BigInt(digits).toString(radix), toNumber: Number, toBigInt: BigInt, valueOf: exact,
    add: long((a, b) => a + b), subtract: long((a, b) => a - b), multiply: long((a, b) => a * b), divide: long((a, b) => a / b),
  });
  Object.assign(types.Long, { fromString: types.Long, fromNumber: types.Long, fromInt: types.Long, fromBigInt: types.Long });
  define("Decimal128", { toString: String }).fromString = types.Decimal128;
  const numeric = { valueOf: Number, toJSON: Number, toString: (digits, radix) => Number(digits).toString(radix) };
  define("Double", numeric, { value: Number }, (value) => wrap("Double", double(construct("Double", value))));
  define("Int32", numeric, { value: Number }, (value) => wrap("Int32", { $numberInt: String(construct("Int32", value)) }));

  // The subtype 2 would add its length to the bytes.
  const decoded = (action) => (body) => ask(action, { value: wrap("Binary", { $binary: { ...body, subType: "00" } }) });
  const hex = decoded("hex");
  const utf8 = decoded("utf8");
  const base64 = (body) => body.base64;
  const dashed = (body) => hex(body).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  const text = (fallback) => (body, encoding) => (({ hex, base64 })[encoding] ?? fallback)(body);
  const equals = (body, other) => (other instanceof types.Binary ? body.base64 === other.base64() : utf8(body) === String(other));
  const binary = { hex, base64, length: (body) => hex(body).length / 2, toString: text(utf8), toJSON: base64, equals };
  function makeBinary(bytes, subtype) {
    if (Object(bytes) !== bytes) throw new TypeError("Binary takes an array of bytes; for a string, use BinData or HexData");
    return fromHex(Array.from(new Uint8Array(bytes), hexByte).join(""), subtype);
  }
  Object.assign(define("Binary", binary, { sub_type: (body) => Number.parseInt(body.subType, 16) }, makeBinary), {
    createFromBase64: (...values) => construct("Binary.createFromBase64", ...values),
    createFromHexString: fromHex,
  });
  define("UUID", { toString: text(dashed), toHexString: dashed, toJSON: dashed });
  Object.setPrototypeOf(types.UUID.prototype, types.Binary.prototype);
  define("Timestamp", {}, { t: (body) => body.t, i: (body) => body.i });
  // Compared as text, the increment 9 would come after 10.
  types.Timestamp.prototype[Symbol.toPrimitive] = function (hint) {
    return hint === "number" ? (BigInt(this.t) << 32n) + BigInt(this.i) : this.toString();
  };
  define("BSONRegExp", {}, { pattern: (body) => body.pattern, options: (body) => body.options });
  define("Code", {}, { code: String }, (code, ...scope) => {
    if (scope.length > 0) throw new TypeError("Code takes no scope");
    return wrap("Code", { $code: String(code) });
  });
  remember(define("MinKey"), { $minKey: 1 });
  remember(define("MaxKey"), { $maxKey: 1 });
  for (const name of ["BSONValue", "ISODate", "BinData", "HexData", "passwordPrompt"]) define(name);
  define("DBRef", {}, {}, ($ref, $id, $db, fields) => ({ $ref, $id, ...($db && { $db }), ...fields }));

  // mongosh reads '1-2-24' as January 2, 2024. This engine does so only with slashes, and would take the year 1.
  const slashed = (value) => (typeof value === "string" ? value.replace(/^(\s*\d\d?)-(\d\d?)-/, "$1/$2/") : value);
  const parseDate = Date.parse;
  Date.parse = (value) => parseDate(slashed(value));
  globalThis.Date = new Proxy(Date, { construct: (type, values, target) => Reflect.construct(type, values.map(slashed), target) });
  Date.prototype.constructor = Date;

  const json = (value, options) => ask("json", { value, isCanonical: options?.relaxed === false });
  const EJSON = {
    stringify(value, ...rest) {
      const options = rest.find((item) => item?.constructor === Object);
      const [replacer, space] = rest.map((item) => (item === options ? undefined : item));
      if (!replacer && !space) return json(value, options);
      // JSON.parse would round a long that has many digits.
      const protect = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(+token) ? `{"$numberLong":"${token}"}` : token);
      return JSON.stringify(JSON.parse(json(value, options).replace(/"(?:[^"\\]|\\.)*"|[-+.\w]+/g, protect)), replacer, space);
    },
    parse: (text) => ask("parse", { text: String(text) }),
    serialize: (value, options) => JSON.parse(EJSON.stringify(value, null, 1, options)),
    deserialize: (value) => EJSON.parse(JSON.stringify(value)),
  };

  const aliases = { NumberInt: types.Int32, NumberLong: types.Long, NumberDecimal: types.Decimal128, ObjectID: types.ObjectId };
  Object.assign(globalThis, types, aliases, { EJSON, bsonsize: (value) => ask("size", { value }) });
  const snapshot = (value) => remember({}, encode(value));
  return { ask, display, decode, identified, label, reports, snapshot, wellFormed };
};
