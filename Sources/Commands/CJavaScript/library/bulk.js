// SPDX-License-Identifier: Apache-2.0

// The older bulk API, which collects operations for one bulkWrite.
(shell) => {
  class Bulk {
    #write;
    #operations = [];
    #isExecuted = false;

    constructor(write) {
      this.#write = write;
    }

    // It keeps a copy, since a loop may change and add the same object again.
    #add(name, operation) {
      if (this.#isExecuted) throw new Error("the bulk has been executed; initialize a new one");
      this.#operations.push(shell.snapshot({ [name]: operation }));
      return this;
    }

    find(filter) {
      const operation = { filter };
      const option = (name) => (value = true) => {
        operation[name] = value;
        return found;
      };
      const action = (name, key) => (value) => this.#add(name, key ? { ...operation, [key]: value } : operation);
      const found = {
        upsert: option("upsert"), arrayFilters: option("arrayFilters"), collation: option("collation"), hint: option("hint"),
        update: action("updateMany", "update"), updateOne: action("updateOne", "update"),
        replaceOne: action("replaceOne", "replacement"),
        delete: action("deleteMany"), remove: action("deleteMany"), deleteOne: action("deleteOne"), removeOne: action("deleteOne"),
      };
      return found;
    }

    execute(writeConcern) {
      if (this.#isExecuted) throw new Error("the bulk has been executed; initialize a new one");
      this.#isExecuted = true;
      return this.#write(this.#operations, writeConcern && { writeConcern });
    }

    insert(document) { return this.#add("insertOne", { document: shell.identified(document) }); }
    get length() { return this.#operations.length; }
    get [shell.label]() { return `[Bulk of ${this.length}]`; }
  }

  return { ...shell, Bulk };
};
